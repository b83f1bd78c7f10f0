package respserver_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

// withDiagnostics makes SLOWLOG record every command and then applies the given change.
func withDiagnostics(change func(w *config.Monitoring)) func(*respserver.Config, *raftfsm.ProposerConfig) {
	return func(c *respserver.Config, _ *raftfsm.ProposerConfig) {
		c.Runtime.Diagnostics = config.Default().Monitoring
		c.Runtime.Diagnostics.SlowerThan = 0
		change(&c.Runtime.Diagnostics)
	}
}

// slowCommands returns the SLOWLOG entries, oldest first. If own is true, it strips the time
// breakdown that Holdfast appends.
func slowCommands(p *peer, own bool) (lines []string) {
	p.tb.Helper()
	p.send("SLOWLOG GET -1")
	entries := p.read().Elems()
	slices.Reverse(entries)
	for _, e := range entries {
		f := e.Elems()
		if len(f) != 6 {
			p.tb.Fatalf("an entry has %d fields", len(f))
		}
		args := f[3].Elems()
		if own {
			args = args[:len(args)-1]
		}
		lines = append(lines, formatReply(resp.Array(args...))+" of "+string(f[5].Bytes()))
	}
	return lines
}

// If shown-arguments is set to "all", SLOWLOG records the same commands and arguments as
// redis-server. Both omit passwords.
func TestSlowLogEntriesMatchRedis(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t, "--slowlog-log-slower-than", "0", "--slowlog-max-len", "1000")
	w := startFullStack(t, withDiagnostics(func(w *config.Monitoring) { w.Arguments, w.SlowMaxLen = config.ArgumentsAll, 1000 }))
	long := strings.Repeat("x", 200)
	play := func(addr string, own bool) []string {
		p := dialPeer(t, addr)
		p.do("CLIENT SETNAME tester")
		p.do("SLOWLOG RESET")
		for _, line := range []string{
			"SET a 1", "GET a", "GET", "NOSUCH a", "SET a 1 WHAT", "INCR a b", "SET long " + long, "MSET" + strings.Repeat(" k v", 16), "DEL" + strings.Repeat(" k", 31),
			"DEL" + strings.Repeat(" k", 32), "PING", "CONFIG GET port", "AUTH secret", "AUTH default secret", "HELLO 2 AUTH default secret", "HELLO 2 SETNAME tester",
			"ACL SETUSER someone on >secret", "MULTI", "SET a 2", "GET a", "SELECT 0", "EXEC", "MULTI", "GET a", "EXEC", "MULTI", "NOSUCH", "EXEC", "SUBSCRIBE c", "UNSUBSCRIBE c",
			"SLOWLOG LEN", "CLIENT ID", "CLIENT NOSUCH", "COMMAND COUNT", "EVAL redis.call('set','a',1)return(redis.call('get',KEYS[1])) 1 a",
		} {
			p.do(line)
		}
		return slowCommands(p, own)
	}
	if got, want := play(w.addr, true), play(redis.Addr(), false); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// The replies to SLOWLOG, LATENCY and MONITOR match those of redis-server.
func TestSlowLogRepliesMatchRedis(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t, "--slowlog-log-slower-than", "3600000000")
	w := startFullStack(t, withDiagnostics(func(w *config.Monitoring) { w.SlowerThan = time.Hour }))
	for _, line := range []string{
		"SLOWLOG", "SLOWLOG GET", "SLOWLOG GET 1", "SLOWLOG GET -1", "SLOWLOG GET -2", "SLOWLOG GET x", "SLOWLOG GET 1 2", "SLOWLOG LEN", "SLOWLOG LEN x", "SLOWLOG RESET",
		"SLOWLOG WHAT", "LATENCY", "LATENCY LATEST", "LATENCY LATEST x", "LATENCY HISTORY", "LATENCY HISTORY command", "LATENCY RESET", "LATENCY RESET command other",
		"LATENCY GRAPH", "LATENCY GRAPH command", "LATENCY GRAPH a b", "LATENCY HISTOGRAM nosuch", "LATENCY HISTOGRAM set", "LATENCY WHAT", "LATENCY DOCTOR x", "MONITOR x",
		"MULTI\nMONITOR\nEXEC", "MULTI\nSLOWLOG LEN\nLATENCY LATEST\nEXEC", "MONITOR\nPING\nMONITOR\nSELECT 0\nCLIENT ID x\nSUBSCRIBE x",
	} {
		for _, proto := range []string{"2", "3"} {
			answers := func(addr string) []string {
				p := dialPeer(t, addr)
				p.do("HELLO " + proto)
				p.send(append(strings.Split(line, "\n"), "PING the-end")...)
				return slices.DeleteFunc(p.replies(0), func(reply string) bool { return monitorLine.MatchString(reply) })
			}
			if got, want := answers(w.addr), answers(redis.Addr()); !slices.Equal(got, want) {
				t.Errorf("RESP%s %s\n got %s\nwant %s", proto, line, strings.Join(got, " | "), strings.Join(want, " | "))
			}
		}
	}
}

// monitorLine matches a line of MONITOR output, capturing the database and the arguments.
var monitorLine = regexp.MustCompile(`^\d+\.\d{6} \[(\d+ )[^\]]*\] (.*)$`)

// MONITOR reports the same commands as redis-server, in the same format and order.
func TestMonitorOutputMatchesRedis(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t)
	w := startFullStack(t, withDiagnostics(func(w *config.Monitoring) { w.Arguments = config.ArgumentsAll }))
	play := func(addr string) (lines []string) {
		m, p := dialPeer(t, addr), dialPeer(t, addr)
		m.want("MONITOR", "OK")
		p.sendBytes([]byte("*3\r\n$3\r\nset\r\n$1\r\na\r\n$12\r\n\"\\\n\r\t\a\b\x00\x7f\xe4 x\r\n"))
		p.read()
		for _, line := range []string{
			"GET a", "GET", "NOSUCH a", "SET a 1 WHAT", "SELECT 3", "DEL a b", "AUTH secret", "AUTH default secret", "HELLO 2 AUTH default secret",
			"CONFIG GET port", "CLIENT ID", "CLIENT LIST", "ACL WHOAMI", "ACL SETUSER someone on >secret", "MULTI", "SET a 2", "GET a", "EXEC", "SUBSCRIBE c", "UNSUBSCRIBE c",
			"SLOWLOG LEN", "EVAL redis.call('set','a',1)return(redis.call('get',KEYS[1])) 1 a", "WATCH a", "MULTI", "GET a", "EXEC", "MULTI", "NOSUCH", "EXEC", "DEBUG SLEEP 0", "PING the-end",
		} {
			p.do(line)
		}
		for !slices.Contains(lines, `3 "PING" "the-end"`) {
			parts := monitorLine.FindStringSubmatch(formatReply(m.read()))
			if parts == nil {
				t.Fatal("malformed MONITOR line")
			}
			lines = append(lines, parts[1]+parts[2])
		}
		return lines
	}
	if got, want := play(w.addr), play(redis.Addr()); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// By default, SLOWLOG and MONITOR redact values, key suffixes and other potentially sensitive
// arguments. Command names, options and counts are shown.
func TestSensitiveArgumentsAreRedacted(t *testing.T) {
	t.Parallel()
	w := startFullStack(t, withDiagnostics(func(*config.Monitoring) {}))
	m, p := w.dial(t), w.dial(t)
	m.want("MONITOR", "OK")
	p.do("SLOWLOG RESET")
	for line, want := range map[string]string{
		"SET session:5ecret 5ecret EX 60":          "SET session:* (6 bytes) EX 60",
		"set s3ssionid5ecret 482913":               "set s3ss* (6 bytes)",
		"LRANGE session:5ecret 0 -1":               "LRANGE session:* 0 -1",
		"HSET session:5ecret field 5ecret count 1": "HSET session:* (5 bytes) (6 bytes) (5 bytes) (1 bytes)",
		"SCAN 0 MATCH session:5ecret* COUNT 1000":  "SCAN 0 MATCH session:* COUNT 1000",
		"KEYS *":                                            "KEYS *",
		"EXPIRE session:5ecret 100 NX":                      "EXPIRE session:* 100 NX",
		"ZADD board 5 5ecret":                               "ZADD board (1 bytes) (6 bytes)",
		"MGET session:5ecret session:5ecret":                "MGET session:* session:*",
		"INFO commandstats":                                 "INFO commandstats",
		"PUBLISH channel:5ecret 5ecret":                     "PUBLISH channel:* (6 bytes)",
		"LPOS list:5ecret 5ecret RANK -1 MAXLEN 100":        "LPOS list:* (6 bytes) RANK -1 MAXLEN 100",
		"SORT list:5ecret BY weight:5ecret LIMIT 0 5 GET #": "SORT list:* BY weight:* LIMIT 0 5 GET #",
		"CLIENT SETNAME 5ecret":                             "CLIENT SETNAME (6 bytes)",
	} {
		p.do(line)
		p.send("SLOWLOG GET 1")
		args := p.read().Elems()[0].Elems()[3].Elems()
		got := strings.Trim(formatReply(resp.Array(args[:len(args)-1]...)), "[]")
		if got != want {
			t.Errorf("%s\n got %s\nwant %s", line, got, want)
		}
		var quoted []string
		for arg := range strings.FieldsSeq(strings.ReplaceAll(want, " bytes)", "_bytes)")) {
			quoted = append(quoted, `"`+strings.ReplaceAll(arg, "_bytes)", " bytes)")+`"`)
		}
		if parts := monitorLine.FindStringSubmatch(formatReply(m.read())); parts == nil || parts[2] != strings.Join(quoted, " ") {
			t.Errorf("MONITOR shows %s\nwant %s", parts, quoted)
		}
	}
}

// A slow log entry splits the command's time into waiting and running.
func TestSlowLogIncludesTimeBreakdown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const threshold = 20 * time.Millisecond
		w := startFullStackOn(t, newMemoryListener(), withDiagnostics(func(w *config.Monitoring) { w.SlowerThan, w.Threshold = threshold, threshold }),
			func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.Runtime.DebugCommand = "yes" })
		p := w.dial(t)
		last := func() (line string) {
			entries := slowCommands(p, false)
			if len(entries) == 0 {
				return "nothing"
			}
			return entries[len(entries)-1]
		}
		w.loop.Hold()
		p.send("SET a 1", "SET b 2")
		w.awaitHeld(t, 1)
		<-time.After(2 * threshold)
		w.loop.Release()
		p.wantAll("OK", "OK")
		if got := last(); !regexp.MustCompile(`^\[SET a \(1 bytes\) \(log \d{5,} us, running \d{1,4} us\)\]`).MatchString(got) {
			t.Errorf("wrong breakdown for a write that waited for the log: %s", got)
		}
		p.want("DEBUG SLEEP 0.03", "OK")
		if got := last(); !regexp.MustCompile(`^\[DEBUG SLEEP \(4 bytes\) \(running \d{5,} us\)\]`).MatchString(got) {
			t.Errorf("wrong breakdown for a long-running command: %s", got)
		}
		if got := p.do("LATENCY LATEST"); !strings.Contains(got, "[command :") {
			t.Errorf("LATENCY LATEST returned %s", got)
		}
		for _, command := range []string{"LATENCY HISTORY command", "LATENCY GRAPH command", "LATENCY DOCTOR"} {
			if got := p.do(command); len(got) < 5 {
				t.Errorf("%s returned %q", command, got)
			}
		}
	})
}

// A monitoring client that does not read its output is disconnected without affecting other
// clients.
func TestSlowMonitorsAreClosed(t *testing.T) {
	t.Parallel()
	w := startFullStack(t, withDiagnostics(func(w *config.Monitoring) { w.Arguments = config.ArgumentsAll }),
		func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.Runtime.PubSubOutput.Hard = 1 << 20 })
	m, p := w.dial(t), w.dial(t)
	m.want("MONITOR", "OK")
	line := "ECHO " + strings.Repeat("x", 4000)
	for range 10_000 {
		if w.Stats().Closed.TooSlow > 0 {
			return
		}
		p.want(line, line[5:])
	}
	t.Error("a client that never reads was not closed")
}

// MONITOR reports only the first few hundred commands that a script calls, because writes are
// blocked while they are being formatted.
func TestMonitorShowsTheFirstCommandsOfAScript(t *testing.T) {
	t.Parallel()
	w := startFullStack(t, withDiagnostics(func(*config.Monitoring) {}))
	m, p := w.dial(t), w.dial(t)
	m.want("MONITOR", "OK")
	p.do("EVAL while(redis.call('incr','n')<2000)do(redis.call)('get','a')end 0")
	p.want("PING", "PONG")
	lines := 0
	for ; !strings.HasSuffix(formatReply(m.read()), `"PING"`); lines++ {
	}
	if lines != 501 {
		t.Errorf("MONITOR shows %d lines of a script with 4,000 commands, want 501", lines)
	}
}

// CLIENT LIST shows a flag for monitoring clients, and RESET exits MONITOR mode.
func TestResetStopsMonitor(t *testing.T) {
	t.Parallel()
	w := startFullStack(t, withDiagnostics(func(*config.Monitoring) {}))
	m, p := w.dial(t), w.dial(t)
	m.want("MONITOR", "OK")
	if got := p.do("CLIENT LIST"); !strings.Contains(got, " flags=O ") {
		t.Errorf("no client is shown as monitoring: %s", got)
	}
	m.want("RESET", "RESET")
	p.want("PING", "PONG")
	m.want("PING", "PONG")
}
