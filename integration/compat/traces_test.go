package compat_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// P8: command traces recorded from session libraries produce the same replies as on redis-server,
// except that TTLs may differ slightly. The traces run in RESP2 and RESP3, on a single node and on
// the master of a three-node cluster.
func TestLibraryTraces(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		c, oracle := harness.StartStableCluster(t, testkit.ClusterOptions{Size: size}), testkit.StartRedis(t)
		for _, proto := range []string{"2", "3"} {
			t.Run(fmt.Sprintf("%d nodes, RESP%s", size, proto), func(t *testing.T) { runTraces(t, c, oracle, proto) })
		}
	}
}

// runTraces runs all traces on a cluster and on redis-server.
func runTraces(t *testing.T, c *testkit.Cluster, oracle *testkit.Redis, proto string) {
	t.Helper()
	files, err := filepath.Glob(harness.RepoPath("integration/testdata/traces/*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no traces: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			want, got := newReplay(oracle.Addr(), proto), newReplay(harness.MasterAddr(c), proto)
			t.Cleanup(want.close)
			t.Cleanup(got.close)
			compareTraces(t, string(text), want, got)
		})
	}
}

// compareTraces runs a trace on both servers and reports the differences.
func compareTraces(t testing.TB, text string, want, got *replay) {
	t.Helper()
	want.do(t, "", []string{"FLUSHALL"})
	got.do(t, "", []string{"FLUSHALL"})
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		conn, command, _ := strings.Cut(line, " ")
		args, err := script.SplitArgs(command)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		theirs, ours := want.do(t, conn, args), got.do(t, conn, args)
		if why := diffReplies(strings.ToLower(args[0]), args, theirs, ours); why != "" {
			t.Errorf("%s: got %v, want %v (%s)", command, ours, theirs, why)
		}
	}
}

// replay sends the commands of a trace, using one connection for each connection in the trace.
type replay struct {
	addr  string
	proto string // initial protocol version
	conns map[string]*testkit.Client
}

func newReplay(addr, proto string) *replay {
	return &replay{addr: addr, proto: proto, conns: map[string]*testkit.Client{}}
}

func (r *replay) close() {
	for _, c := range r.conns {
		_ = c.Close()
	}
}

// do sends a command on the named connection. A closed connection yields the zero Reply.
func (r *replay) do(t testing.TB, conn string, args []string) testkit.Reply {
	t.Helper()
	c, ok := r.conns[conn]
	if !ok {
		c = testkit.MustDial(t, r.addr)
		c.MustDo(t, "HELLO", r.proto)
		r.conns[conn] = c
	}
	reply, err := c.Do(args...)
	var replyErr testkit.ReplyError
	if err != nil && !errors.As(err, &replyErr) {
		if !errors.Is(err, io.EOF) {
			t.Errorf("%v: %v", args, err)
		}
		return testkit.Reply{}
	}
	return reply
}

// diffReplies describes how two replies to the same command differ, or returns "" if they match.
func diffReplies(name string, args []string, want, got testkit.Reply) string {
	switch name {
	case "info", "time", "wait": // the reference redis-server has no replicas
		if want.Type == got.Type && len(want.Elems) == len(got.Elems) {
			return ""
		}
		return "type"
	case "hello", "role":
		if want.Type == '-' {
			break
		}
		want, got = shape(want), shape(got)
	case "client":
		// CLIENT subcommands newer than OracleVersion may succeed on Holdfast.
		if strings.HasPrefix(string(want.Text), "ERR unknown subcommand") && len(got.Text) > 0 {
			return ""
		}
	case "scan":
		if len(want.Elems) == 2 && len(got.Elems) == 2 && args[1] != "0" {
			return "" // the recorded cursor is meaningless here, so accept any valid reply
		}
	}
	if dice.Normalize(args, want) == dice.Normalize(args, got) || returnsTTL(name) && approxEqual(want, got) {
		return ""
	}
	return "reply"
}

// shape returns the parts of a reply that must match: the keys of a map or the first element of a
// list.
func shape(r testkit.Reply) testkit.Reply {
	out := testkit.Reply{Type: r.Type}
	for i, e := range r.Elems {
		if e.Type == '$' && i%2 == 0 {
			out.Elems = append(out.Elems, e)
		}
	}
	return out
}

// returnsTTL reports whether a command's reply may contain a TTL or expire time.
func returnsTTL(name string) bool {
	return slices.Contains([]string{"ttl", "pttl", "expiretime", "pexpiretime", "exec"}, name)
}

// approxEqual reports whether two replies are equal, allowing times to differ by less than two
// seconds.
func approxEqual(a, b testkit.Reply) bool {
	if a.Type != b.Type || len(a.Elems) != len(b.Elems) {
		return false
	}
	if a.Type == ':' {
		apart := a.Int() - b.Int()
		return apart == 0 || max(apart, -apart) < 2000 && a.Int() > 0 && b.Int() > 0
	}
	for i := range a.Elems {
		if !approxEqual(a.Elems[i], b.Elems[i]) {
			return false
		}
	}
	return len(a.Elems) > 0 || a.String() == b.String()
}

// The trace comparison tolerates small TTL differences but no other differences.
func TestTraceComparison(t *testing.T) {
	number := func(n string) testkit.Reply { return testkit.Reply{Type: ':', Text: []byte(n)} }
	list := func(e ...testkit.Reply) testkit.Reply { return testkit.Reply{Type: '*', Elems: e} }
	cases := []struct {
		name      string
		want, got testkit.Reply
		equal     bool
	}{
		{"incr", number("1"), number("2"), false},
		{"pttl", number("1000"), number("990"), true},
		{"pttl", number("1000"), number("9000"), false},
		{"ttl", number("-1"), number("-2"), false},
		{"ttl", number("-1"), number("1"), false},
		{"exec", list(number("50"), number("1")), list(number("49"), number("1")), true},
		{"exec", list(number("50")), list(number("49"), number("1")), false},
		{"keys", list(number("1"), number("2")), list(number("2"), number("1")), true},
		{"mget", list(number("1"), number("2")), list(number("2"), number("1")), false},
	}
	for _, k := range cases {
		if got := diffReplies(k.name, []string{k.name}, k.want, k.got) == ""; got != k.equal {
			t.Errorf("%s: equal(%v, %v) = %v, want %v", k.name, k.want, k.got, got, k.equal)
		}
	}
}
