package testkit_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// serve starts a fake server and returns its address. On each connection, the server answers each
// read with the next reply, and closes the connection when it runs out of replies.
func serve(t *testing.T, replies ...string) string {
	t.Helper()
	var cfg net.ListenConfig
	l, err := cfg.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			buf := make([]byte, 1024)
			for _, reply := range replies {
				_, _ = conn.Read(buf)
				_, _ = conn.Write([]byte(reply))
			}
			_ = conn.Close()
		}
	}()
	return l.Addr().String()
}

// The client reads, records and formats replies of every type in both protocol versions.
func TestClientReadsEveryType(t *testing.T) {
	wire := "*2\r\n$1\r\na\r\n:-5\r\n" + "%1\r\n+k\r\n,1.5\r\n" + ">2\r\n$3\r\nmsg\r\n_\r\n" + "~1\r\n#t\r\n" +
		"$-1\r\n*-1\r\n" + "=8\r\ntxt:a\r\nb\r\n" + "-ERR no\r\n" + "$2\r\n\r\n\r\n"
	want := []string{
		`*[$"a" :-5]`, `%[+k ,1.5]`, `>[$"msg" _]`, `~[#t]`, `$null`, `*null`, `="txt:a\r\nb"`, `-ERR no`, `$"\r\n"`,
	}
	c := testkit.MustDial(t, serve(t, wire))
	c.Record()
	if err := c.Send("PING"); err != nil {
		t.Fatal(err)
	}
	for _, w := range want {
		r, err := c.Read()
		if err != nil {
			t.Fatalf("read %s: %v", w, err)
		}
		if got := r.String(); got != w {
			t.Errorf("got %s, want %s", got, w)
		}
	}
	if got := string(c.Recorded()); got != wire {
		t.Errorf("recorded %q, want %q", got, wire)
	}
	if _, err := c.Read(); err == nil {
		t.Error("Read succeeded on a closed connection")
	}
}

// Malformed replies cause errors rather than panics or hangs.
func TestClientRejectsMalformedReplies(t *testing.T) {
	for _, wire := range []string{"\r\n", "$x\r\n", "$3\r\nabcXX", "?1\r\n", "+no end", "+bare\n", "*2\r\n:1\r\n"} {
		c := testkit.MustDial(t, serve(t, wire))
		if r, err := c.Do("PING"); err == nil {
			t.Errorf("%q was read as %v", wire, r)
		}
	}
}

// Do distinguishes error replies from connection errors by returning a ReplyError.
func TestDoReturnsErrorReplies(t *testing.T) {
	c := testkit.MustDial(t, serve(t, "-READONLY You can't\r\n"))
	_, err := c.Do("SET", "a", "b")
	var reply testkit.ReplyError
	if !errors.As(err, &reply) {
		t.Fatalf("got %v, want a ReplyError", err)
	}
	if got := testkit.OutcomeOf(reply); got != testkit.Rejected {
		t.Errorf("OutcomeOf(READONLY) = %v, want Rejected", got)
	}
	if got := testkit.OutcomeOf("INDOUBT leadership lost"); got != testkit.Unknown {
		t.Errorf("OutcomeOf(INDOUBT) = %v, want Unknown", got)
	}
	if got := testkit.OutcomeOf("WRONGTYPE x"); got != testkit.Done {
		t.Errorf("OutcomeOf(WRONGTYPE) = %v, want Done", got)
	}
}

// The client skips dead Sentinels. If the connection breaks after a command was sent, the outcome
// is Unknown.
func TestSentinelClientSkipsDeadSentinels(t *testing.T) {
	data := serve(t, "*1\r\n$6\r\nmaster\r\n", "+OK\r\n")
	host, port, err := net.SplitHostPort(data)
	if err != nil {
		t.Fatal(err)
	}
	sentinel := serve(t, string(testkit.AppendCommand(nil, host, port)))
	dead := testkit.Loopback(testkit.Ports(t))
	f := testkit.NewSentinelClient([]string{dead, sentinel}, 20*time.Second)
	t.Cleanup(f.Close)
	testkit.Eventually(t, 20*time.Second, "master discovered", f.Connect)
	if r, outcome, err := f.Do("SET", "a", "b"); err != nil || outcome != testkit.Done || r.String() != "+OK" {
		t.Fatalf("first command: %v %v %v", r, outcome, err)
	}
	if got := f.Addr(); got != data {
		t.Errorf("connected to %s, want %s", got, data)
	}
	if _, outcome, err := f.Do("SET", "a", "b"); err == nil || outcome != testkit.Unknown {
		t.Errorf("on a closed connection: outcome %v, error %v, want Unknown and an error", outcome, err)
	}
}

// If no Sentinel reports a master, the command is not sent and its outcome is Rejected.
func TestSentinelClientRejectsWithoutMaster(t *testing.T) {
	f := testkit.NewSentinelClient([]string{serve(t, "*-1\r\n"), testkit.Loopback(testkit.Ports(t))}, 20*time.Second)
	if _, outcome, err := f.Do("INCR", "a"); err == nil || outcome != testkit.Rejected {
		t.Errorf("outcome %v, error %v, want Rejected and an error", outcome, err)
	}
}

// The client sends no command to a replica, even if a Sentinel reports it as the master.
func TestSentinelClientVerifiesRole(t *testing.T) {
	host, port, err := net.SplitHostPort(serve(t, "*1\r\n$5\r\nslave\r\n", "+OK\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	f := testkit.NewSentinelClient([]string{serve(t, string(testkit.AppendCommand(nil, host, port)))}, 20*time.Second)
	t.Cleanup(f.Close)
	if _, outcome, err := f.Do("SET", "a", "b"); err == nil || outcome != testkit.Rejected {
		t.Errorf("outcome %v, error %v, want Rejected and an error", outcome, err)
	}
}

func TestPortBlocksDoNotOverlap(t *testing.T) {
	var firsts []int
	for range 20 {
		firsts = append(firsts, testkit.Ports(t))
	}
	slices.Sort(firsts)
	for i := 1; i < len(firsts); i++ {
		if firsts[i]-firsts[i-1] < 16 {
			t.Errorf("blocks %d and %d overlap", firsts[i-1], firsts[i])
		}
	}
}

// A process can be suspended, resumed, killed and restarted, and its output is retained.
func TestProcessLifecycle(t *testing.T) {
	p := testkit.NewProcess(t, testkit.Command{
		Name: "sleeper", Path: "/bin/sh", Args: []string{"-c", "echo Started $WORD; exec sleep 60"},
		Env: []string{"WORD=here"}, Dir: t.TempDir(),
	})
	for starts := 1; starts <= 2; starts++ {
		p.Start()
		testkit.Eventually(t, 20*time.Second, "startup line logged", func() error {
			got := strings.Count(p.Tail(1000), "Started")
			return testkit.Check(got == starts && p.LogLines("started", "here") == starts && p.LogContains("here"), "log is %q", p.Tail(100))
		})
		p.Kill9()
		if p.Running() {
			t.Fatal("still running after Kill9")
		}
	}
	p.Start()
	if runtime.GOOS == "linux" {
		if cpu, err := testkit.CPUSeconds(p.Pid()); err != nil || cpu < 0 {
			t.Errorf("CPUSeconds: %v, %v", cpu, err)
		}
		testkit.Eventually(t, 20*time.Second, "nonzero RSS", func() error {
			rss, err := testkit.ResidentBytes(p.Pid())
			return errors.Join(err, testkit.Check(rss > 0, "%d bytes", rss))
		})
	}
	p.Stop()
	p.Cont()
	if code := p.Term(20 * time.Second); code != -1 {
		t.Errorf("exit code %d after SIGTERM, want -1", code)
	}
	if err := syscall.Kill(p.Pid(), 0); err == nil {
		t.Error("the process still exists")
	}
}

// Poll returns the last error once its context is done.
func TestPollReportsTheLastError(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	n := 0
	err := testkit.Poll(ctx, func() error { n++; return testkit.Check(false, "not yet") })
	if err == nil || err.Error() != "not yet" || n < 2 {
		t.Errorf("Poll tried %d times and returned %v", n, err)
	}
	if err := testkit.Poll(ctx, func() error { return nil }); err != nil {
		t.Errorf("Poll with a true condition: %v", err)
	}
}

func TestParseInfo(t *testing.T) {
	got := testkit.ParseInfo("# Server\r\nredis_version:7.2.4\r\n\r\n# Keyspace\r\ndb0:keys=1,expires=0\r\n")
	if got["redis_version"] != "7.2.4" || got["db0"] != "keys=1,expires=0" || len(got) != 2 {
		t.Errorf("got %v", got)
	}
}

// The reference Redis server starts, replicates, and has the expected version.
func TestRedisOracle(t *testing.T) {
	master := testkit.StartRedis(t)
	replica := testkit.StartReplica(t, master)
	testkit.MustDial(t, master.Addr()).MustDo(t, "SET", "a", "b")
	c := testkit.MustDial(t, replica.Addr())
	testkit.Eventually(t, 20*time.Second, "the replica has the key", func() error {
		r, err := c.Do("GET", "a")
		if err != nil {
			return err
		}
		return testkit.Check(string(r.Text) == "b", "got %v", r)
	})
	info := testkit.ParseInfo(string(c.MustDo(t, "INFO", "server").Text))
	if info["redis_version"] != testkit.OracleVersion {
		t.Errorf("redis-server version is %s, want %s", info["redis_version"], testkit.OracleVersion)
	}
	sentinel := testkit.StartSentinel(t, master, testkit.MasterName)
	if addr, err := testkit.QuerySentinel(sentinel.Addr()); err != nil || addr != master.Addr() {
		t.Errorf("Sentinel returned %s, %v, want %s", addr, err, master.Addr())
	}
	if role, err := testkit.Role(replica.Addr()); err != nil || role != "slave" {
		t.Errorf("replica's role is %s, %v", role, err)
	}
	if _, err := os.Stat(testkit.Root() + "/go.mod"); err != nil {
		t.Errorf("Root: %v", err)
	}
}

// fakeTB is a testing.TB that records whether the test failed.
type fakeTB struct {
	testing.TB
	failed bool
}

func (r *fakeTB) Helper()               {}
func (r *fakeTB) Errorf(string, ...any) { r.failed = true }
func (r *fakeTB) Fatalf(string, ...any) { r.failed = true }
func (r *fakeTB) Failed() bool          { return r.failed }
func (r *fakeTB) Logf(string, ...any)   {}

// CheckDocument detects a one-byte difference.
func TestCheckDocumentDetectsStaleFile(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(testkit.Root(), "docs", "reference/metrics.md"))
	if err != nil {
		t.Fatal(err)
	}
	for want, stale := range map[string]bool{string(text): false, string(text) + "\n": true, "": true} {
		r := &fakeTB{TB: t}
		testkit.CheckDocument(r, "reference/metrics.md", want, false)
		if r.failed != stale {
			t.Errorf("%d-byte document: stale = %v, want %v", len(want), r.failed, stale)
		}
	}
}

// PeerClosed reports a closed connection only after all replies have been read.
func TestClientDetectsPeerClose(t *testing.T) {
	c := testkit.MustDial(t, serve(t, "+OK\r\n"))
	if c.PeerClosed() {
		t.Fatal("open connection reported as closed")
	}
	if err := c.Send("PING"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "reply received", func() error {
		_, err := c.ReadWithin(time.Second)
		return err
	})
	testkit.Eventually(t, 20*time.Second, "connection closed", func() error { return testkit.Check(c.PeerClosed(), "still open") })
}
