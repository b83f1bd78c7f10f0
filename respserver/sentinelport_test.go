package respserver_test

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// withPublish adds a fake PUBLISH command with the may-replicate flag.
func withPublish(t *testing.T) func(*respserver.Config) {
	t.Helper()
	return func(c *respserver.Config) {
		publish := &command.Spec{
			Name: "publish", Arity: 3, Flags: command.FlagMayReplicate, Group: "pubsub",
			Do: command.Locally(func(command.Conn, [][]byte) resp.Value { return resp.One }),
		}
		var err error
		if c.Table, err = command.Join(respserver.SentinelPortSpecs(), []*command.Spec{publish}); err != nil {
			t.Fatal(err)
		}
	}
}

// CLIENT PAUSE blocks all clients, including the caller, until it expires. Earlier replies are
// still sent.
func TestPauseBlocksAllConnections(t *testing.T) {
	t.Parallel()
	r, _ := startSentinelPort(t)
	a, b := r.dial(t), r.dial(t)
	const pause = 150 * time.Millisecond
	started := time.Now()
	a.send("CLIENT ID", "CLIENT PAUSE 150", "PING")
	a.wantAll(":1", "OK")
	b.send("PING")
	b.wantAll("PONG")
	a.wantAll("PONG")
	if elapsed := time.Since(started); elapsed < pause {
		t.Errorf("the pause lasted only %v", elapsed)
	}
}

// CLIENT PAUSE WRITE blocks may-replicate commands until CLIENT UNPAUSE is sent. A shorter pause
// does not override a longer one.
func TestUnpauseLiftsWritePause(t *testing.T) {
	t.Parallel()
	r, _ := startSentinelPort(t, withPublish(t))
	a, b := r.dial(t), r.dial(t)
	a.want("CLIENT PAUSE 3600000 WRITE", "OK")
	a.want("CLIENT PAUSE 1 WRITE", "OK")
	b.send("PING", "PUBLISH x y")
	b.wantAll("PONG")
	eventually(t, "the publisher is blocked", func() bool { return r.Stats().Blocked == 1 })
	id := b.conn.LocalAddr().String()
	a.want("CLIENT UNBLOCK 2", ":1") // does not lift the pause
	if list := a.do("CLIENT LIST"); !regexp.MustCompile(`addr=` + regexp.QuoteMeta(id) + ` .* flags=b `).MatchString(list) {
		t.Errorf("the publisher is not blocked:\n%s", list)
	}
	a.want("CLIENT UNPAUSE", "OK")
	b.wantAll(":1")
}

// A paused connection can be closed by the client or the server, and its command is not executed.
func TestPausedConnectionsCanBeClosed(t *testing.T) {
	t.Parallel()
	r, _ := startSentinelPort(t)
	admin, paused, gone := r.dial(t), r.dial(t), r.dial(t)
	admin.send("CLIENT PAUSE 3600000")
	admin.wantAll("OK")
	paused.send("CLIENT SETNAME x")
	gone.send("CLIENT SETNAME y")
	eventually(t, "both clients are blocked", func() bool { return r.Stats().Blocked == 2 })
	_ = gone.conn.Close()
	eventually(t, "the disconnected client is unregistered", func() bool { return r.Stats().Connected == 2 })
	r.CloseClients()
	paused.wantClosed()
	eventually(t, "all clients are unregistered", func() bool { return r.Stats().Connected == 0 })
}

// remoteConn is a connection that appears to come from another host.
type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 5}
}

// remoteListener wraps every connection in a remoteConn.
type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return remoteConn{c}, nil
}

// P7: An unauthenticated remote client cannot stop the node, disrupt other clients or list them. An
// authenticated client can.
func TestUntrustedClientsCannotStopOrPause(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	change := func(c *respserver.Config) { c.Shutdown = baseConfig(n).Shutdown }
	r, _ := startSentinelPort(t, change)
	var lc net.ListenConfig
	ln, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- r.Serve(t.Context(), remoteListener{ln}) }()
	remote := dialPeer(t, ln.Addr().String())
	for _, line := range []string{
		"SHUTDOWN", "SHUTDOWN ABORT", "CLIENT PAUSE 1000000", "CLIENT KILL TYPE pubsub", "CLIENT UNPAUSE", "CLIENT UNBLOCK 1", "CLIENT LIST",
		"ACL LIST", "ACL USERS", "ACL GETUSER default", "ACL LOG", "ACL LOG RESET", "ACL DRYRUN default PING",
	} {
		if got := remote.do(line); !strings.HasPrefix(got, "!NOPERM ") {
			t.Errorf("%s from another machine: %s", line, got)
		}
	}
	near := r.dial(t)
	near.want("SHUTDOWN ABORT", "!ERR No shutdown in progress.")
	r.Reconfigure(respserver.RuntimeConfig{Users: respserver.PortUsers("sesame")})
	remote = dialPeer(t, ln.Addr().String())
	remote.want("SHUTDOWN", noAuth)
	remote.want("AUTH sesame", "OK")
	remote.send("SHUTDOWN NOSAVE")
	remote.wantClosed()
	n.mu.Lock()
	defer n.mu.Unlock()
	if want := []nodeapi.ShutdownMode{{Abort: true}, {NoSave: true}}; !slices.Equal(n.mu.shutdown, want) {
		t.Errorf("got shutdown requests %+v, want %+v", n.mu.shutdown, want)
	}
}

// P7: Any client can enable tracking on the Sentinel port, although the port has no keys. Tracking
// memory on that port is limited to PendingBudget.
func TestSentinelPortLimitsTrackingMemory(t *testing.T) {
	t.Parallel()
	r, _ := startSentinelPort(t, func(c *respserver.Config) { c.PendingBudget = 64 << 10 })
	var request []byte
	for i := range 400 {
		request = append(request, encode(fmt.Sprintf("CLIENT TRACKING ON BCAST PREFIX %0400d", i))...)
	}
	flood(t, r, 1, request)
	eventually(t, "the connection is closed", func() bool { st := r.Stats(); return st.Closed.TooSlow > 0 && st.Connected == 0 })
}

// As in Redis, ACL commands show the password hash, if there is one, only to authenticated clients.
func TestACLShowsTheOnlyUser(t *testing.T) {
	t.Parallel()
	r, _ := startSentinelPort(t, withPassword)
	p := r.dial(t)
	p.want("ACL LIST", noAuth)
	p.want("AUTH default sesame", "OK")
	list := p.do("ACL LIST")
	found := regexp.MustCompile(`^\[user default on #([0-9a-f]{64}) ~\* &\* \+@all\]$`).FindStringSubmatch(list)
	if found == nil || strings.Contains(list, "sesame") {
		t.Fatalf("ACL LIST: %s", list)
	}
	p.want("ACL GETUSER default", "[flags [on] passwords ["+found[1]+"] commands +@all keys ~* channels &* selectors []]")
	p.want("ACL SETUSER default on", "!ERR Sentinel port users are defined in the configuration; change sentinel-acl-user or sentinel-requirepass instead")
	p.want("ACL DELUSER someone", ":0")
	for line, digits := range map[string]int{"ACL GENPASS": 64, "ACL GENPASS 5": 2, "ACL GENPASS 4096": 1024, "ACL GENPASS 9": 3} {
		if got := p.do(line); len(got) != digits || got == p.do(line) && digits > 8 {
			t.Errorf("%s: %s", line, got)
		}
	}
	if got := p.do("ACL CAT connection"); !strings.Contains(got, " client|setname ") || strings.Contains(got, "client ") {
		t.Errorf("ACL CAT connection: %s", got)
	}
}

// INFO lists the same fields as Redis Sentinel, in the same order, except for the compiler fields.
// Holdfast's own fields come last.
func TestSentinelInfoFieldOrder(t *testing.T) {
	t.Parallel()
	r, _ := startSentinelPort(t)
	text := r.dial(t).do("INFO")
	var order []string
	for line := range strings.Lines(text) {
		if name, _, ok := strings.Cut(strings.TrimSpace(line), ":"); ok || strings.HasPrefix(line, "#") {
			order = append(order, name)
		}
	}
	index := func(name string) int {
		i := slices.Index(order, name)
		if i < 0 {
			t.Fatalf("INFO has no %s:\n%s", name, text)
		}
		return i
	}
	last := -1
	for _, name := range []string{
		"# Server", "redis_version", "redis_build_id", "run_id", "io_threads_active", "holdfast_version", "# Clients", "connected_clients",
		"clients_in_timeout_table", "# Stats", "total_connections_received", "total_net_repl_input_bytes", "expired_stale_perc",
		"reply_buffer_expands", "# CPU", "used_cpu_sys", "# Sentinel", "sentinel_masters",
	} {
		if i := index(name); i <= last {
			t.Errorf("%s is out of order", name)
		} else {
			last = i
		}
	}
	slices.Sort(order)
	if n := len(order); len(slices.Compact(order)) != n {
		t.Error("duplicate field")
	}
}

// Proxy health checks end with QUIT, so the Sentinel port answers it before closing the connection,
// even if the client has not authenticated.
func TestSentinelPortAnswersQuit(t *testing.T) {
	t.Parallel()
	r, _ := startSentinelPort(t, func(c *respserver.Config) { c.Runtime.Users = respserver.PortUsers("secret") })
	p := r.dial(t)
	p.sendBytes([]byte("QUIT\r\nPING\r\n"))
	p.wantAll("OK")
	p.wantClosed()
}
