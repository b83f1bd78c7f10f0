package respserver_test

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

// Before AUTH, the errors for oversized requests of any size match those of redis-server.
func TestSizeLimitsBeforeAuthMatchRedis(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t)
	dialPeer(t, redis.Addr()).want("CONFIG SET requirepass secret", "OK")
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) {
		// 32 MiB is the default limit on the size of an argument.
		c.Users, c.Runtime.Users, c.Runtime.Requests.MaxBulk = nil, respserver.PortUsers("secret"), 32<<20
	})
	for _, header := range []string{
		"*10\r\n$16385\r\n", "*1\r\n$100000000\r\n", "*1\r\n$536870912\r\n", "*1\r\n$536870913\r\n", "*1\r\n$-1\r\n", "*1\r\n$x\r\n",
		"*11\r\n", "*2147483647\r\n", "*2147483648\r\n", "*x\r\n",
	} {
		holdfast, reference := w.dial(t), dialPeer(t, redis.Addr())
		holdfast.sendBytes([]byte(header))
		reference.sendBytes([]byte(header))
		if got, want := holdfast.replies(0), reference.replies(0); !slices.Equal(got, want) {
			t.Errorf("%q: got %s, want %s", header, got, want)
		}
	}
}

// INFO commandstats counts executed, failed and rejected calls as redis-server does, even for
// commands whose every call was rejected.
func TestCommandStatsMatchRedis(t *testing.T) {
	t.Parallel()
	redis, w := testkit.StartRedis(t), startFullStack(t)
	stats := func(addr string) (lines []string) {
		p := dialPeer(t, addr)
		p.want("CONFIG RESETSTAT", "OK")
		for _, line := range []string{
			"GET", "SET a", "SET a 1", "SET a 1 WHAT", "INCR a b", "CLIENT", "CLIENT WHAT", "CLIENT ID x", "NOSUCH", "MULTI", "STRLEN", "EXEC",
			"MULTI", "APPEND a x", "INCR a", "EXEC", "EXEC x", "SUBSCRIBE",
		} {
			p.do(line)
		}
		withoutTimes := regexp.MustCompile(`usec=.*,rej`).ReplaceAllString(p.do("INFO commandstats"), "rej")
		lines = strings.Split(withoutTimes, "\r\n")
		slices.Sort(lines)
		return lines
	}
	if got, want := stats(w.addr), stats(redis.Addr()); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// clientMemory summarizes the CLIENT LIST memory fields of each named client. It keeps the exact
// value of qbuf. The other fields are implementation-dependent, so it keeps only their sign.
func clientMemory(p *peer) string {
	var clients []string
	for line := range strings.Lines(p.do("CLIENT LIST")) {
		name := ""
		text := ""
		for field := range strings.FieldsSeq(line) {
			key, value, _ := strings.Cut(field, "=")
			n, _ := strconv.Atoi(value)
			switch key {
			case "name":
				name = value
			case "qbuf":
				text += fmt.Sprintf(" qbuf=%d", n)
			case "fd", "argv-mem", "multi-mem", "obl", "oll", "omem", "tot-mem":
				text += fmt.Sprintf(" %s:%+d", key, cmp.Compare(n, 0))
			}
		}
		if name != "" {
			clients = append(clients, name+text)
		}
	}
	slices.Sort(clients)
	return strings.Join(clients, "\n")
}

// Like redis-server, CLIENT LIST reports the memory of partial commands, transactions and unread
// replies.
func TestClientMemoryMatchesRedis(t *testing.T) {
	t.Parallel()
	redis, w := testkit.StartRedis(t), startFullStack(t)
	play := func(addr string) *peer {
		p := dialPeer(t, addr)
		p.want("CLIENT SETNAME asks", "OK")
		p.want("SETRANGE large 20000000 x", ":20000001")
		for name, sent := range map[string]string{
			"half":  "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100\r\nhello",
			"long":  "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$900000\r\n" + strings.Repeat("x", 700000),
			"words": "GET a",
			"multi": "MULTI\r\nSET a 1\r\n",
			"slow":  "GET large\r\n",
		} {
			q := dialPeer(t, addr)
			q.want("CLIENT SETNAME "+name, "OK")
			q.sendBytes([]byte(sent))
		}
		return p
	}
	holdfast, reference := play(w.addr), play(redis.Addr())
	testkit.Eventually(t, testTimeout, "the memory fields match", func() error {
		got, want := clientMemory(holdfast), clientMemory(reference)
		return testkit.Check(got == want, "got\n%s\nwant\n%s", got, want)
	})
	for _, p := range []*peer{holdfast, reference} {
		p.send("PING", "CLIENT INFO")
		p.wantAll("PONG")
		if own := formatReply(p.read()); !strings.Contains(own, " obl=7 ") {
			t.Errorf("obl does not include the buffered reply: %s", own)
		}
	}
	// The maximum buffer sizes are not compared with Redis, which samples them only once a second.
	if st := w.Stats(); st.Buffers.MaxInput < 700_000 || st.Buffers.MaxOutput < 10_000_000 {
		t.Errorf("INFO shows buffers of %d and %d bytes", st.Buffers.MaxInput, st.Buffers.MaxOutput)
	}
}

// As in redis-server, a reply that exceeds the hard limit is not sent, and the connection is
// closed.
func TestHardOutputLimitMatchesRedis(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t, "--client-output-buffer-limit", "normal 100000 0 0")
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.Runtime.NormalOutput.Hard = 100_000 })
	ends := func(addr string) (seen []string) {
		p := dialPeer(t, addr)
		for _, line := range []string{"SETRANGE a 14999 x", "SETRANGE b 79999 x", "SETRANGE c 199999 x"} {
			p.do(line)
		}
		for _, line := range []string{"GET a", "GET b", "GET c", "MGET a a a", "MGET b b", "MULTI\nGET b\nGET b\nEXEC", "ECHO " + strings.Repeat("x", 200_000)} {
			q := dialPeer(t, addr)
			q.send(append(strings.Split(line, "\n"), "ECHO the-end")...)
			got := q.replies(0)
			seen = append(seen, fmt.Sprintf("%.20q: %d replies, the last %.20q", line, len(got), got[len(got)-1]))
		}
		return seen
	}
	if got, want := ends(w.addr), ends(redis.Addr()); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// As in redis-server, if a watched key does not exist, EXEC is aborted only if the key is created
// in the meantime.
func TestWatchOfMissingKeyMatchesRedis(t *testing.T) {
	t.Parallel()
	redis, w := testkit.StartRedis(t), startFullStack(t)
	for _, reads := range []bool{false, true} {
		for _, since := range []string{
			"PING", "FLUSHALL", "FLUSHDB", "DEL other", "SET other 2", "SET absent 1", "SET absent 1\nDEL absent", "SET absent 1\nFLUSHALL",
			"RENAME other absent", "RENAME other absent\nRENAME absent other", "GETDEL other", "SET other 1 PXAT 1", "APPEND absent x\nGETDEL absent",
		} {
			outcome := func(addr string) []string {
				p, q := dialPeer(t, addr), dialPeer(t, addr)
				p.send("FLUSHALL", "SET other 1", "WATCH absent")
				p.wantAll("OK", "OK", "OK")
				for line := range strings.SplitSeq(since, "\n") {
					q.do(line)
				}
				command := "SET done 1"
				if reads {
					command = "STRLEN done"
				}
				p.send("MULTI", command, "EXEC")
				return p.replies(3)
			}
			if got, want := outcome(w.addr), outcome(redis.Addr()); !slices.Equal(got, want) {
				t.Errorf("%q, reads only: %v: got %s, want %s", since, reads, got, want)
			}
		}
	}
}

// As in redis-server, each error of a script's commands is counted once, whether the script catches
// it, returns it or fails with it.
func TestScriptErrorStatsMatchRedis(t *testing.T) {
	t.Parallel()
	redis, w := testkit.StartRedis(t), startFullStack(t)
	for _, body := range []string{
		"redis.pcall('incr','list') redis.pcall('incr','list') return 1",
		"return redis.pcall('incr','list')",
		"return redis.call('incr','list')",
		"local e = redis.pcall('llen','list','x') redis.pcall('get','list') return e",
		"redis.pcall('get','list') return redis.error_reply('MINE x')",
		"redis.pcall('nosuch') error('x')",
		"redis.pcall('multi') redis.pcall('set','a','b','c') redis.pcall() return redis.call('nosuch')",
		"pcall(redis.call,'get','list')",
	} {
		for _, eval := range []string{"EVAL", "EVAL_RO"} {
			stats := func(addr string) []string {
				c := testkit.MustDial(t, addr)
				replies, err := c.Pipeline([]string{"RPUSH", "list", "a"}, []string{"CONFIG", "RESETSTAT"},
					[]string{eval, body, "0"}, []string{"INFO", "commandstats", "errorstats"})
				if err != nil {
					t.Fatal(err)
				}
				withoutTimes := regexp.MustCompile(`usec=.*,rej`).ReplaceAllString(string(replies[3].Text), "rej")
				return slices.Sorted(strings.SplitSeq(withoutTimes, "\r\n"))
			}
			if got, want := stats(w.addr), stats(redis.Addr()); !slices.Equal(got, want) {
				t.Errorf("%s %s:\n got %q\nwant %q", eval, body, got, want)
			}
		}
	}
}
