package respserver_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

// pipelineGen generates random pipelines, tracking just enough state to count their replies.
type pipelineGen struct {
	*rand.Rand
	multi, last, silent bool
}

func (d *pipelineGen) pick(args ...string) string { return args[d.IntN(len(args))] }

func (d *pipelineGen) key() string { return d.pick("a", "b", "c") }

// line returns a random command. Except in a connection's last pipeline, it only picks commands
// that produce exactly one reply.
func (d *pipelineGen) line() string {
	switch n := d.IntN(20); {
	case n < 8:
		return d.data()
	case n < 14:
		return d.transaction()
	case n < 16:
		return d.pick("SUBSCRIBE ", "PSUBSCRIBE ", "UNSUBSCRIBE ", "PUNSUBSCRIBE ") + d.key()
	case n < 17 && d.last && !d.multi:
		d.silent = true
		return "CLIENT REPLY " + d.pick("ON", "OFF", "SKIP", "maybe")
	}
	line := d.pick("PING", "PING "+d.key(), "PING a b", "ECHO x", "ECHO", "HELLO", "HELLO 2", "HELLO 3", "HELLO 3", "HELLO 9", "HELLO x", "HELLO 3 BAD",
		"HELLO 2 SETNAME me", "CLIENT GETNAME", "CLIENT SETNAME me", "CLIENT SETNAME \x01", "CLIENT NO-EVICT on", "CLIENT NO-EVICT x", "CLIENT WHAT",
		"CLIENT", "CLIENT GETREDIR", "CLIENT KILL ID 0", "CLIENT KILL 1.2.3.4:5", "CLIENT UNBLOCK 9999", "CLIENT REPLY ON", "CLIENT REPLY",
		"CLIENT LIST ID x", "AUTH x", "AUTH default x", "AUTH nobody x", "AUTH a b c", "WAIT 0 0", "WAIT x 0", "READONLY", "NOSUCH a b", "post-office",
		"CONFIG WHAT", "SHUTDOWN what", "BGSAVE what", "DEBUG", "LASTSAVE x")
	if d.multi && strings.HasPrefix(line, "HELLO") {
		// Avoid HELLO in a transaction. Unlike in Redis, it would change the encoding of earlier
		// elements of the EXEC reply.
		return "PING"
	}
	return line
}

func (d *pipelineGen) data() string {
	k := d.key()
	return d.pick("GET "+k, "GET "+k, "SET "+k+" 1", "SET "+k+" "+k, "SET "+k, "SET "+k+" 1 EX 0", "SET "+k+" 1 WHAT", "INCR "+k, "INCR "+k, "APPEND "+k+" x",
		"MGET a b c", "MGET", "DEL "+k+" x", "EXISTS a b c", "DBSIZE", "STRLEN "+k, "SELECT 0", "SELECT 1", "SELECT 99", "SELECT x",
		"EXPIRE "+k+" 1000", "TTL "+k, "RENAME "+k+" b", "GETRANGE "+k+" 0 0", "SETRANGE "+k+" 2 y", "TYPE "+k, "MOVE "+k+" 1")
}

// transaction returns a random transaction command. It favors commands that end a transaction, so
// that most other commands run outside one.
func (d *pipelineGen) transaction() string {
	line := d.pick("MULTI", "MULTI", "MULTI", "EXEC", "EXEC", "DISCARD", "WATCH "+d.key(), "WATCH "+d.key(), "WATCH", "UNWATCH", "EXEC x", "RESET", "MULTI x", "QUIT")
	switch line {
	case "MULTI":
		d.multi = true
	case "EXEC", "DISCARD", "EXEC x", "RESET":
		d.multi = false
	case "QUIT":
		if !d.last || d.silent { // Redis does not close a connection whose replies are off
			return "UNWATCH"
		}
	}
	return line
}

// pipeline returns up to n commands. A connection's last pipeline ends with a marker command that
// gets a reply in any connection state.
func (d *pipelineGen) pipeline(n int, last bool) (lines []string) {
	d.last = last
	for range 1 + d.IntN(n) {
		lines = append(lines, d.line())
	}
	if last {
		lines = append(lines, "RESET", "RESET", "ECHO the-end")
		d.multi = false
	}
	return lines
}

// variableFields matches the fields of HELLO that differ between servers and connections.
var variableFields = regexp.MustCompile(`version [0-9.]+|id :[0-9]+`)

// replies reads n replies. If n is 0, it reads until the end marker or until the connection closes.
func (p *peer) replies(n int) (list []string) {
	p.tb.Helper()
	for n == 0 || len(list) < n {
		v, err := p.tryRead(testTimeout)
		if err != nil {
			if deferred, ok := errors.AsType[net.Error](err); ok && deferred.Timeout() {
				return append(list, "nothing")
			}
			return append(list, "closed")
		}
		list = append(list, variableFields.ReplaceAllString(formatReply(v), "N"))
		if n == 0 && strings.Contains(list[len(list)-1], "the-end") {
			break
		}
	}
	return list
}

// Two connections send random pipelines that interfere with each other. The replies match those of
// redis-server exactly.
func TestPipelinesAgreeWithRedis(t *testing.T) {
	t.Parallel()
	rounds := 200
	if testing.Short() {
		rounds = 40
	}
	redis := testkit.StartRedis(t)
	w := startFullStack(t)
	rnd := testkit.Rand(t)
	for round := range rounds {
		var holdfast, reference [2]*peer
		var gens [2]*pipelineGen
		for i := range holdfast {
			holdfast[i], reference[i], gens[i] = w.dial(t), dialPeer(t, redis.Addr()), &pipelineGen{Rand: rnd}
		}
		// FLUSHALL is kept out of the pipelines because it aborts EXEC more often in Holdfast than
		// in Redis.
		for _, addr := range []string{w.addr, redis.Addr()} {
			dialPeer(t, addr).want("FLUSHALL", "OK")
		}
		var attrs []string
		for turn := range 6 {
			i := turn % 2
			lines := gens[i].pipeline(12, turn >= 4)
			attrs = append(attrs, "--- connection "+string(rune('1'+i)))
			attrs = append(attrs, lines...)
			n := len(lines)
			if turn >= 4 {
				n = 0
			}
			holdfast[i].send(lines...)
			reference[i].send(lines...)
			got, want := holdfast[i].replies(n), reference[i].replies(n)
			if !slices.Equal(got, want) {
				t.Fatalf("round %d:\n%s\n\n got %s\nwant %s", round, strings.Join(attrs, "\n"), strings.Join(got, " | "), strings.Join(want, " | "))
			}
		}
		for i := range holdfast {
			_ = holdfast[i].conn.Close()
			_ = reference[i].conn.Close()
		}
	}
}

// dialPeer connects to the server at addr, which may be Holdfast or Redis.
func dialPeer(tb testing.TB, addr string) *peer {
	tb.Helper()
	conn, err := (&net.Dialer{Timeout: testTimeout}).DialContext(context.Background(), "tcp", addr)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	return &peer{tb: tb, conn: conn}
}

// Replies to valid and invalid connection and server commands match those of redis-server in both
// RESP2 and RESP3. Each case uses a new connection.
func TestCommandRepliesMatchRedis(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t, "--enable-debug-command", "yes")
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.Runtime.DebugCommand = "yes" })
	for _, pipeline := range [][]string{
		{"PING"},
		{"PING hello"},
		{"PING a b"},
		{"ECHO"},
		{"ECHO a"},
		{"ECHO a b"},
		{"QUIT", "PING"},
		{"QUIT now", "PING"},
		{"SELECT"},
		{"SELECT 15"},
		{"SELECT 16"},
		{"SELECT -1"},
		{"SELECT 01"},
		{"SELECT +1"},
		{"SELECT 9223372036854775808"},
		{"SELECT 1 2"},
		{"HELLO"},
		{"HELLO 2"},
		{"HELLO 3"},
		{"HELLO 1"},
		{"HELLO 4"},
		{"HELLO -3"},
		{"HELLO three"},
		{"HELLO 3 AUTH"},
		{"HELLO 3 AUTH default"},
		{"HELLO 3 AUTH default any"},
		{"HELLO 3 AUTH nobody any"},
		{"HELLO 3 SETNAME"},
		{"HELLO 3 SETNAME me", "CLIENT GETNAME"},
		{"HELLO 3 SETNAME a\x01b", "CLIENT GETNAME"},
		{"HELLO 3 setname a auth default x SETNAME b", "CLIENT GETNAME"},
		{"HELLO 3 WHAT"},
		{"HELLO 2 2"},
		{"AUTH"},
		{"AUTH any"},
		{"AUTH default any"},
		{"AUTH nobody any"},
		{"AUTH a b c"},
		{"RESET"},
		{"RESET now"},
		{"CLIENT"},
		{"CLIENT WHAT"},
		{"CLIENT ID x"},
		{"CLIENT GETNAME"},
		{"CLIENT GETNAME x"},
		{"CLIENT SETNAME"},
		{"CLIENT SETNAME a", "CLIENT GETNAME"},
		{"CLIENT SETNAME a\x7fb"},
		{"CLIENT INFO x"},
		{"CLIENT LIST TYPE"},
		{"CLIENT LIST TYPE what"},
		{"CLIENT LIST TYPE master"},
		{"CLIENT LIST ID"},
		{"CLIENT LIST ID x"},
		{"CLIENT LIST ID 99999"},
		{"CLIENT LIST WHAT"},
		{"CLIENT LIST TYPE normal x"},
		{"CLIENT KILL"},
		{"CLIENT KILL x"},
		{"CLIENT KILL 1.2.3.4:5"},
		{"CLIENT KILL ID"},
		{"CLIENT KILL ID 0"},
		{"CLIENT KILL ID -1"},
		{"CLIENT KILL ID x"},
		{"CLIENT KILL ID 99999"},
		{"CLIENT KILL TYPE what"},
		{"CLIENT KILL TYPE master"},
		{"CLIENT KILL USER nobody"},
		{"CLIENT KILL ADDR 1.2.3.4:5"},
		{"CLIENT KILL LADDR 1.2.3.4:5"},
		{"CLIENT KILL SKIPME"},
		{"CLIENT KILL SKIPME maybe"},
		{"CLIENT KILL ID 99999 TYPE"},
		{"CLIENT KILL ID 99999 TYPE normal SKIPME no"},
		{"CLIENT KILL TYPE pubsub"},
		{"CLIENT UNBLOCK"},
		{"CLIENT UNBLOCK x"},
		{"CLIENT UNBLOCK 99999"},
		{"CLIENT UNBLOCK 99999 ERROR"},
		{"CLIENT UNBLOCK 99999 WHAT"},
		{"CLIENT UNBLOCK 99999 ERROR x"},
		{"CLIENT REPLY"},
		{"CLIENT REPLY ON"},
		{"CLIENT REPLY WHAT"},
		{"CLIENT REPLY OFF", "PING", "CLIENT REPLY ON", "PING"},
		{"CLIENT REPLY SKIP", "PING", "PING"},
		{"CLIENT REPLY SKIP", "NOSUCH", "PING"},
		{"CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "PING", "PING"},
		{"CLIENT REPLY OFF", "CLIENT REPLY SKIP", "PING", "CLIENT REPLY ON", "PING"},
		{"CLIENT NO-EVICT"},
		{"CLIENT NO-EVICT on"},
		{"CLIENT NO-EVICT OFF"},
		{"CLIENT NO-EVICT what"},
		{"CLIENT GETREDIR"},
		{"CLIENT GETREDIR x"},
		{"MULTI", "EXEC"},
		{"MULTI x"},
		{"EXEC"},
		{"EXEC x"},
		{"DISCARD"},
		{"DISCARD x"},
		{"WATCH"},
		{"UNWATCH"},
		{"UNWATCH x"},
		{"MULTI", "MULTI", "PING", "EXEC"},
		{"MULTI", "WATCH a", "PING", "EXEC"},
		{"MULTI", "NOSUCH", "EXEC", "EXEC"},
		{"MULTI", "GET", "DISCARD", "PING"},
		{"MULTI", "SHUTDOWN", "EXEC"},
		{"MULTI", "SAVE", "EXEC"},
		{"MULTI", "SELECT 99", "SELECT 3", "EXEC"},
		{"MULTI", "UNWATCH", "EXEC"},
		{"MULTI", "ECHO a", "CLIENT GETNAME", "EXEC"},
		{"MULTI", "CLIENT SETNAME \x01", "INCR x", "EXEC"},
		{"MULTI", "WAIT 5 0", "EXEC"},
		{"MULTI", "SET s x", "INCR s", "GET s", "DEL s", "EXEC"},
		{"WAIT"},
		{"WAIT 0 0"},
		{"WAIT -1 0"},
		{"WAIT x 0"},
		{"WAIT 0 x"},
		{"WAIT 0 -1"},
		{"WAIT 1 10"},
		{"SET w 1", "WAIT 1 10", "DEL w"},
		{"CONFIG"},
		{"CONFIG WHAT"},
		{"CONFIG GET"},
		{"CONFIG GET nosuch"},
		{"CONFIG GET databases"},
		{"CONFIG GET DataBases nosuch"},
		{"CONFIG SET"},
		{"CONFIG SET a"},
		{"CONFIG SET nosuch 1"},
		{"CONFIG SET a b c"},
		{"CONFIG RESETSTAT"},
		{"CONFIG RESETSTAT x"},
		{"INFO nosuch"},
		{"INFO cluster"},
		{"INFO modules"},
		{"INFO modules cluster nosuch"},
		{"ROLE x"},
		{"TIME x"},
		{"LASTSAVE x"},
		{"BGSAVE x"},
		{"BGSAVE SCHEDULE x"},
		{"SAVE x"},
		{"SHUTDOWN x"},
		{"SHUTDOWN SAVE NOSAVE"},
		{"SHUTDOWN ABORT"},
		{"SHUTDOWN ABORT NOW"},
		{"FAILOVER"},
		{"FAILOVER ABORT"},
		{"FAILOVER ABORT x"},
		{"FAILOVER x"},
		{"FAILOVER TO a 1"},
		{"FAILOVER TO a"},
		{"FAILOVER TO a x"},
		{"FAILOVER TO a 1 TO b 2"},
		{"FAILOVER FORCE"},
		{"FAILOVER FORCE FORCE"},
		{"FAILOVER TIMEOUT"},
		{"FAILOVER TIMEOUT x"},
		{"FAILOVER TIMEOUT 0"},
		{"FAILOVER TIMEOUT -1"},
		{"FAILOVER TIMEOUT 1 TIMEOUT 2"},
		{"FAILOVER TO a 1 FORCE TIMEOUT 10"},
		{"READONLY"},
		{"READWRITE"},
		{"READONLY x"},
		{"DEBUG"},
		{"DEBUG WHAT"},
		{"DEBUG SLEEP"},
		{"DEBUG SLEEP 0"},
		{"DEBUG SLEEP 0 0"},
		{"SUBSCRIBE"},
		{"SUBSCRIBE a a b", "PING", "PING x", "GET a", "UNSUBSCRIBE b", "UNSUBSCRIBE", "GET a"},
		{"PSUBSCRIBE a* a", "SUBSCRIBE a", "PUNSUBSCRIBE a", "RESET", "PING"},
		{"UNSUBSCRIBE"},
		{"PUNSUBSCRIBE"},
		{"UNSUBSCRIBE a b"},
		{"SUBSCRIBE a", "MULTI"},
		{"SUBSCRIBE a", "QUIT", "PING"},
		{"SUBSCRIBE a", "NOSUCH", "GET"},
		{"MULTI", "SUBSCRIBE a", "GET a", "EXEC", "GET a"},
		{"SUBSCRIBE a", "HELLO 2", "AUTH x", "CLIENT ID", "ECHO a"},
		{"nosuch"},
		{"nosuch a b c"},
		{"nosuch " + strings.Repeat("long ", 60)},
		{"hosts x"},
		{"SENTINEL masters"},
		{"COMMAND WHAT"},
		{"COMMAND COUNT x"},
		{"COMMAND GETKEYS"},
		{"COMMAND GETKEYS GET a"},
		{"COMMAND GETKEYS PING"},
	} {
		for _, proto := range []string{"HELLO 2", "HELLO 3"} {
			holdfast, reference := w.dial(t), dialPeer(t, redis.Addr())
			lines := append([]string{proto}, pipeline...)
			lines = append(lines, "RESET", "ECHO the-end")
			holdfast.send(lines...)
			reference.send(lines...)
			if got, want := holdfast.replies(0), reference.replies(0); !slices.Equal(got, want) {
				t.Errorf("%s:\n got %s\nwant %s", strings.Join(lines, " | "), strings.Join(got, " | "), strings.Join(want, " | "))
			}
			_ = holdfast.conn.Close()
			_ = reference.conn.Close()
		}
	}
}

// The Sentinel port's replies match those of Redis Sentinel, and QUIT is its only additional
// command.
func TestSentinelPortMatchesRedisSentinel(t *testing.T) {
	t.Parallel()
	sentinel := testkit.StartSentinel(t, testkit.StartRedis(t), "mymaster")
	r, _ := startSentinelPort(t)
	for _, pipeline := range [][]string{
		{"PING"},
		{"PING a"},
		{"PING a b"},
		{"AUTH"},
		{"AUTH x"},
		{"AUTH default x"},
		{"AUTH nobody x"},
		{"AUTH a b c"},
		{"HELLO"},
		{"HELLO 2"},
		{"HELLO 3"},
		{"HELLO 9"},
		{"HELLO x"},
		{"HELLO 3 AUTH nobody x"},
		{"HELLO 3 AUTH default x SETNAME me", "CLIENT GETNAME"},
		{"ECHO a"},
		{"SELECT 0"},
		{"CONFIG GET port"},
		{"TIME"},
		{"MULTI", "PING", "EXEC"},
		{"CLUSTER SLOTS"},
		{"READONLY"},
		{"WAIT 0 0"},
		{"GET a"},
		{"SET a 1"},
		{"WATCH a"},
		{"DEBUG SLEEP 0"},
		{"SAVE"},
		{"LASTSAVE"},
		{"DBSIZE"},
		{"KEYS *"},
		{"nosuch a b"},
		{"CLIENT"},
		{"CLIENT WHAT"},
		{"CLIENT GETNAME"},
		{"CLIENT SETNAME a", "CLIENT GETNAME"},
		{"CLIENT SETNAME \x01"},
		{"CLIENT NO-EVICT on"},
		{"CLIENT GETREDIR"},
		{"CLIENT TRACKING"},
		{"CLIENT TRACKING ON OPTIN WHAT"},
		{"CLIENT TRACKING maybe"},
		{"CLIENT CACHING"},
		{"CLIENT CACHING yes"},
		{"CLIENT KILL ID 0"},
		{"CLIENT KILL 1.2.3.4:5"},
		{"CLIENT LIST ID 99999"},
		{"CLIENT REPLY SKIP", "PING", "PING"},
		{"CLIENT UNBLOCK 99999"},
		{"CLIENT REPLY OFF", "PING", "CLIENT REPLY ON"},
		{"CLIENT MAINT_NOTIFICATIONS on"},
		{"SUBSCRIBE"},
		{"SUBSCRIBE +switch-master", "PING", "PING x", "HELLO 3", "CLIENT GETNAME", "UNSUBSCRIBE +switch-master", "PING"},
		{"PSUBSCRIBE [-+]sdown *", "PUNSUBSCRIBE *", "PUNSUBSCRIBE nothing"},
		{"UNSUBSCRIBE"},
		{"PUNSUBSCRIBE"},
		{"UNSUBSCRIBE a b"},
		{"SUBSCRIBE a b", "PSUBSCRIBE a b", "UNSUBSCRIBE a b", "ROLE x", "PUNSUBSCRIBE a b"},
		{"INFO nosuch"},
		{"INFO keyspace"},
		{"INFO replication"},
		{"INFO commandstats"},
		{"POST x", "PING"},
		{"COMMAND WHAT"},
		{"RESET"},
		{"SHUTDOWN x"},
		{"SHUTDOWN SAVE NOSAVE"},
		{"CLIENT NO-TOUCH on"},
		{"CLIENT TRACKINGINFO"},
		{"CLIENT TRACKING ON NOLOOP OPTIN", "CLIENT TRACKINGINFO", "CLIENT TRACKING OFF", "CLIENT TRACKINGINFO"},
		{"CLIENT PAUSE"},
		{"CLIENT PAUSE x"},
		{"CLIENT PAUSE -1"},
		{"CLIENT PAUSE 1 SOME"},
		{"CLIENT PAUSE 1 ALL x"},
		{"CLIENT PAUSE 1", "PING"},
		{"CLIENT PAUSE 600000 WRITE", "PING", "CLIENT UNPAUSE"},
		{"CLIENT UNPAUSE x"},
		{"ACL"},
		{"ACL WHAT"},
		{"ACL WHOAMI"},
		{"ACL LIST"},
		{"ACL USERS"},
		{"ACL GETUSER default"},
		{"ACL GETUSER nobody"},
		{"ACL CAT"},
		{"ACL CAT nosuch"},
		{"ACL CAT a b"},
		{"ACL GENPASS 0"},
		{"ACL GENPASS 4097"},
		{"ACL GENPASS a"},
		{"ACL GENPASS 1 2"},
		{"ACL LOG x"},
		{"ACL LOG 1 2"},
		{"ACL LOG RESET", "ACL LOG", "ACL LOG 1"},
		{"ACL DRYRUN default PING"},
		{"ACL DRYRUN default client list"},
		{"ACL DRYRUN default client nosuch"},
		{"ACL DRYRUN default nosuch"},
		{"ACL DRYRUN nobody PING"},
		{"ACL LOAD"},
		{"ACL SAVE"},
		{"ACL DELUSER"},
		{"ACL DELUSER default"},
		{"ACL DELUSER nobody"},
		{"ACL SETUSER"},
	} {
		for _, proto := range []string{"2", "3"} {
			holdfast, reference := r.dial(t), dialPeer(t, sentinel.Addr())
			// HELLO goes first, because Redis Sentinel drops unsent replies on close.
			for _, p := range []*peer{holdfast, reference} {
				p.send("HELLO " + proto)
				p.read()
				p.send(append(slices.Clone(pipeline), "PING the-end")...)
			}
			if got, want := holdfast.replies(0), reference.replies(0); !slices.Equal(got, want) {
				t.Errorf("RESP%s, %s:\n got %s\nwant %s", proto, strings.Join(pipeline, " | "), strings.Join(got, " | "), strings.Join(want, " | "))
			}
			_ = holdfast.conn.Close()
			_ = reference.conn.Close()
		}
	}
}
