package holdfast_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast"
	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/leak"
)

// timeout is a generous limit for operations that normally take milliseconds on an idle machine.
const timeout = time.Minute

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "8") // the tests mostly wait for elections
	leak.Main(m)
}

// options returns the options for a node in a temporary directory that uses e for all client ports.
func options(t *testing.T, e holdfast.Endpoint, directives ...string) holdfast.Options {
	t.Helper()
	return holdfast.Options{
		Directives: append([]string{"dir " + t.TempDir(), "bind 127.0.0.1"}, directives...),
		Data:       e, Sentinel: e, Metrics: e,
	}
}

// start opens a node, waits until it is ready, and closes it when the test ends.
func start(t *testing.T, opts holdfast.Options) *holdfast.Node {
	t.Helper()
	n, err := holdfast.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	waitReady(t, n)
	return n
}

func waitReady(t *testing.T, n *holdfast.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
}

func dial(t *testing.T, n *holdfast.Node) *testkit.Client {
	t.Helper()
	conn, err := n.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return testkit.NewClient(conn, timeout)
}

func listen(t *testing.T, addr string) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func isClosed(l net.Listener) bool {
	_, err := l.Accept()
	return errors.Is(err, net.ErrClosed)
}

// wantMaster checks the master address that the node's Sentinel port returns.
func wantMaster(t *testing.T, n *holdfast.Node, want string) {
	t.Helper()
	c := testkit.MustDial(t, n.SentinelAddr().String())
	got := c.MustDo(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName).Strings()
	if len(got) != 2 || net.JoinHostPort(got[0], got[1]) != want {
		t.Errorf("Sentinel port returned master %q, want %s", got, want)
	}
}

func TestNodeWithoutListenersServesDial(t *testing.T) {
	t.Parallel()
	n := start(t, options(t, holdfast.Disabled()))
	for _, addr := range []net.Addr{n.DataAddr(), n.SentinelAddr(), n.MetricsAddr(), n.RaftAddr()} {
		if addr != nil {
			t.Errorf("node listens on %v", addr)
		}
	}
	c := dial(t, n)
	value := strings.Repeat("x", 4<<20) // larger than the socket buffers
	c.MustDo(t, "SET", "k", value)
	if got := c.MustDo(t, "GET", "k"); string(got.Text) != value {
		t.Errorf("GET returned %d bytes, want %d", len(got.Text), len(value))
	}
	if err := errors.Join(n.VerifyMaster(t.Context()), n.Close(), c.WaitClosed(timeout)); err != nil {
		t.Error(err)
	}
	if _, err := n.Dial(t.Context()); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Dial after Close: %v, want net.ErrClosed", err)
	}
	if err := n.Ready(t.Context()); err == nil {
		t.Error("node is ready after Close")
	}
}

func TestDirectivesOverrideConfigFile(t *testing.T) {
	t.Parallel()
	opts := options(t, holdfast.Disabled(), "maxmemory 2gb")
	opts.ConfigFile = filepath.Join(t.TempDir(), "redis.conf")
	if err := os.WriteFile(opts.ConfigFile, []byte("maxmemory 1gb\ntimeout 77\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	got := dial(t, start(t, opts)).MustDo(t, "CONFIG", "GET", "maxmemory", "timeout").Map()
	if string(got["maxmemory"].Text) != "2147483648" || string(got["timeout"].Text) != "77" {
		t.Errorf("CONFIG GET returned %v", got)
	}
}

// AnyPort uses the same port for IPv4 and IPv6, and the node reports the port that was chosen.
func TestAnyPort(t *testing.T) {
	t.Parallel()
	n := start(t, options(t, holdfast.AnyPort(), "bind 127.0.0.1 -::1"))
	data := n.DataAddr().String()
	_, port, _ := net.SplitHostPort(data)
	c := testkit.MustDial(t, data)
	if got := c.MustDo(t, "CONFIG", "GET", "port").Map()["port"]; string(got.Text) != port {
		t.Errorf("CONFIG GET port returned %v, want %s", got, port)
	}
	if info := testkit.ParseInfo(string(c.MustDo(t, "INFO").Text)); info["tcp_port"] != port {
		t.Errorf("INFO has tcp_port:%s, want %s", info["tcp_port"], port)
	}
	wantMaster(t, n, data)
	if l, err := net.Listen("tcp", "[::1]:0"); err == nil { // IPv6 is available
		_ = l.Close()
		testkit.MustDial(t, net.JoinHostPort("::1", port)).MustDo(t, "PING")
	}
	testkit.Eventually(t, timeout, "/readyz", func() error {
		resp, err := http.Get("http://" + n.MetricsAddr().String() + "/readyz")
		if err != nil {
			return err
		}
		_ = resp.Body.Close()
		return testkit.Check(resp.StatusCode == http.StatusOK, "status %s", resp.Status)
	})
}

func TestListenersAreServedAdvertisedAndClosed(t *testing.T) {
	t.Parallel()
	const addr = "127.0.0.1:0"
	data, sentinel, metrics, raft := listen(t, "127.0.0.2:0"), listen(t, addr), listen(t, addr), listen(t, addr)
	opts := options(t, holdfast.Listeners(data))
	opts.Sentinel, opts.Metrics = holdfast.Listeners(sentinel), holdfast.Listeners(metrics)
	opts.Raft = []net.Listener{raft}
	n := start(t, opts)
	if n.DataAddr() != data.Addr() || n.SentinelAddr() != sentinel.Addr() || n.MetricsAddr() != metrics.Addr() {
		t.Errorf("node listens on %v, %v and %v", n.DataAddr(), n.SentinelAddr(), n.MetricsAddr())
	}
	wantMaster(t, n, data.Addr().String())
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	for _, l := range []net.Listener{data, sentinel, metrics, raft} {
		if !isClosed(l) {
			t.Errorf("%v is still open", l.Addr())
		}
	}
}

func TestAnnounceDirectivesOverrideListeners(t *testing.T) {
	t.Parallel()
	opts := options(t, holdfast.AnyPort(), "replica-announce-ip 2001:db8::7", "replica-announce-port 7")
	opts.Sentinel = holdfast.Listeners(listen(t, "127.0.0.1:0"))
	wantMaster(t, start(t, opts), "[2001:db8::7]:7")
}

// A failed Open closes the caller's listeners and unlocks the data directory.
func TestFailedOpenReleasesResources(t *testing.T) {
	t.Parallel()
	busy := listen(t, "127.0.0.1:0")
	defer busy.Close()
	busyPort := "port " + strconv.Itoa(busy.Addr().(*net.TCPAddr).Port)
	for want, opts := range map[string]holdfast.Options{
		"directives:3: election-timeout: ": options(t, holdfast.AnyPort(), "election-timeout never"),
		"data port: ":                      options(t, holdfast.Endpoint{}, busyPort),
		"unixsocket: ":                     options(t, holdfast.AnyPort(), "unixsocket "+filepath.Join(t.TempDir(), "none", "s")),
		"open cluster node: ":              options(t, holdfast.AnyPort(), "dir /dev/null/x"),
	} {
		l := listen(t, "127.0.0.1:0")
		opts.Metrics = holdfast.Listeners(l)
		if _, err := holdfast.Open(opts); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Open: %v, want %q", err, want)
		}
		if !isClosed(l) {
			t.Errorf("%slistener is still open", want)
		}
	}
	opts := options(t, holdfast.AnyPort(), busyPort)
	if _, err := holdfast.Open(holdfast.Options{Directives: opts.Directives}); err == nil {
		t.Error("Open succeeded on a port that is in use")
	}
	start(t, opts)
}

func TestReopeningLeaksNoFileDescriptors(t *testing.T) {
	opts := options(t, holdfast.AnyPort(), "unixsocket "+filepath.Join(t.TempDir(), "s"))
	openFiles := func() int {
		list, err := os.ReadDir("/dev/fd")
		if err != nil {
			t.Fatal(err)
		}
		return len(list)
	}
	var before int
	for round := range 4 {
		n := start(t, opts)
		if err := errors.Join(n.Close(), n.Close()); err != nil {
			t.Errorf("Close: %v", err)
		}
		if round == 0 {
			before = openFiles() // the first round opens process-wide descriptors, such as epoll
		}
	}
	testkit.Eventually(t, timeout, "file descriptors are closed", func() error {
		now := openFiles()
		return testkit.Check(now <= before, "%d are open, want %d", now, before)
	})
}

// A node that stops by itself closes its connections and releases its goroutines without Close,
// even if clients are still writing. The test does not run in parallel, because it examines all
// goroutines of the process.
func TestStoppedNodeReleasesItsGoroutines(t *testing.T) {
	ports := testkit.Ports(t)
	target := start(t, options(t, holdfast.AnyPort(), "cluster-secret s", "node-id a", fmt.Sprint("raft-port ", ports)))
	host, port, _ := net.SplitHostPort(target.DataAddr().String())
	for _, cause := range []string{"SHUTDOWN", "REPLICAOF " + host + " " + port, "failure"} {
		checkLeaks, data := leak.Check(t), listen(t, "127.0.0.1:0")
		opts := options(t, holdfast.AnyPort(), "cluster-secret s", "node-id b", fmt.Sprint("raft-port ", ports+1))
		opts.Data = holdfast.Listeners(data)
		n, err := holdfast.Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		waitReady(t, n)
		idle, busy := dial(t, n), dial(t, n)
		idle.MustDo(t, "PING")
		go func() {
			defer busy.Close()
			for err := error(nil); err == nil; {
				_, err = busy.Do("DEL", "k")
			}
		}()
		if cause == "failure" {
			data.Close()
		} else {
			dial(t, n).Do(strings.Fields(cause)...) // SHUTDOWN has no reply
		}
		if err := idle.WaitClosed(timeout); err != nil {
			t.Fatalf("%s: %v", cause, err)
		}
		<-n.Done()
		if err := n.WaitReady(t.Context()); err == nil || !strings.Contains(err.Error(), "stopped") {
			t.Errorf("%s: WaitReady: %v, want an error that the node has stopped", cause, err)
		}
		checkLeaks()
		if err := n.Close(); (err == nil) != (cause == "SHUTDOWN") {
			t.Errorf("%s: Close: %v", cause, err)
		}
	}
}

func TestReopenJoinsClusterAfterReplicaof(t *testing.T) {
	t.Parallel()
	ports := testkit.Ports(t)
	master := start(t, options(t, holdfast.AnyPort(), "cluster-secret s", "node-id a", fmt.Sprint("raft-port ", ports)))
	dial(t, master).MustDo(t, "SET", "k", "v")
	opts := options(t, holdfast.AnyPort(), "cluster-secret s", "node-id b", fmt.Sprint("raft-port ", ports+1))
	n, err := holdfast.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	waitReady(t, n)
	host, port, _ := net.SplitHostPort(master.DataAddr().String())
	dial(t, n).MustDo(t, "REPLICAOF", host, port)
	<-n.Done()
	restart, ok := errors.AsType[*holdfast.RestartError](n.Close())
	if !ok {
		t.Fatalf("Close: %v, want a RestartError", n.Close())
	}
	joined, err := restart.Reopen(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer joined.Close()
	waitReady(t, joined)
	testkit.Eventually(t, timeout, "the key is replicated", func() error {
		c := dial(t, joined) // a change of role closes the connections
		defer c.Close()
		got, err := c.Do("GET", "k")
		return errors.Join(err, testkit.Check(string(got.Text) == "v", "GET returned %v", got))
	})
}

func TestHandler(t *testing.T) {
	t.Parallel()
	n := start(t, options(t, holdfast.Disabled()))
	for path, want := range map[string]string{"/metrics": "holdfast_leader 1", "/leader": "ok"} {
		testkit.Eventually(t, timeout, path, func() error {
			w := httptest.NewRecorder()
			n.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody))
			ok := w.Code == http.StatusOK && strings.Contains(w.Body.String(), want)
			return testkit.Check(ok, "status %d, want 200 and %q", w.Code, want)
		})
	}
}

// A durable node cannot join an ephemeral cluster or become its standby, even if both are
// configured with the same secret.
func TestDurableNodeIsNotAdmitted(t *testing.T) {
	t.Parallel()
	const secret = "cluster-secret shared"
	cluster := holdfasttest.StartCluster(t, 3, secret, "election-timeout 2s")
	master := cluster.Master().Addr()
	open := func(directives ...string) string {
		raft := listen(t, "127.0.0.1:0")
		opts := options(t, holdfast.AnyPort(), append(directives, secret, "raft-announce "+raft.Addr().String())...)
		opts.Raft = []net.Listener{raft}
		n, err := holdfast.Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		return n.DataAddr().String()
	}
	rejected := func(addr, want string, command ...string) {
		testkit.Eventually(t, timeout, command[0]+" reports the rejection", func() error {
			c := testkit.MustDial(t, addr)
			defer c.Close()
			got, _ := c.Do(command...)
			return testkit.Check(strings.Contains(fmt.Sprint(got), want), "got %v, want %q", got, want)
		})
	}
	raftAddr := string(testkit.MustDial(t, master).MustDo(t, "RAFT", "MEMBERS").Elems[0].Map()["addr"].Text)
	joiner, durable := open("join "+raftAddr), open()
	rejected(joiner, "secret", "RAFT", "STATUS")
	host, port, _ := net.SplitHostPort(master)
	rejected(durable, "the node is ephemeral", "REPLICAOF", host, port)
	rejected(durable, "ephemeral node", "STANDBY", "START", master)
	if got := testkit.MustDial(t, master).MustDo(t, "RAFT", "MEMBERS"); len(got.Elems) != 3 {
		t.Errorf("members: %v", got)
	}
}
