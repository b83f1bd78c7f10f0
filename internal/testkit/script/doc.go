// Package script runs command scripts, which list commands with their expected replies. The same
// script can run against an in-process store, against a server over a socket in RESP2 and RESP3,
// and against a real redis-server, whose replies Update records in the script. It is for tests
// only.
//
// A script is a text file with the following kinds of lines:
//
//	# a comment                  blank lines are also comments
//	> SET k "a b"                a command on connection c1; double-quoted arguments
//	+OK                          support Go escapes, and "x"*500 repeats x 500 times
//	b> GET k                     a command on connection b, opened on first use
//	"a b"                        the expected reply
//	> CLIENT KILL ID "<id b>"    <id b> expands to the client ID of connection b
//	! set(k) expire(k)           the expected keyspace events; a bare ! for none
//	b<                           the next message that the server pushes to b
//	push["message" "ch" "hi"]
//	b close                      the client closes the connection
//	b closed                     the server must close the connection
//	@pass 60ms                   advance time
//
// Each reply is one line: +simple, -ERROR text, :1, "bulk", null for $-1 and _, nullarray for *-1,
// [a b] for an array, map{k: v, k: v}, set[a b], push[a b], ,1.5 for a double, #t, txt"verbatim".
// If RESP2 and RESP3 differ, there are two lines, prefixed with "2 " and "3 ". A reply may contain
// the wildcards <any>, <int>, <int 90..100> and <float>.
//
// These directives apply only to the next command:
//
//	@sorted                      sort an array's bulk strings before comparing
//	@silent                      expect no reply (implied for CLIENT REPLY OFF and SKIP)
//	@since 7.2                   skipped on older servers; see testkit.Oracle for the versions
//	@changed 7.2                 like @since, but older servers run it and may reply differently
//	@extension                   a command that only Holdfast has
//	@differs why                 the reply intentionally differs from Redis
//
// These directives precede the first command and apply to the whole script:
//
//	@socket                      requires real connections
//	@proto 3                     run only with this protocol version
//	@requires 8.4                the default @since of all commands
//
// Each reply is compared with the oracle that verifies its version, which is Redis 7.0.15 for an
// unmarked command. Newer oracles run the other commands too, but their replies are ignored.
package script
