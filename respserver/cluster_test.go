package respserver_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

type fakeShard struct {
	addr   atomic.Pointer[string]
	calls  atomic.Int64
	onCall func() // optional hook called by MasterAddr
}

func (s *fakeShard) MasterAddr(secure bool) string {
	s.calls.Add(1)
	if s.onCall != nil {
		s.onCall()
	}
	addr := *s.addr.Load()
	if secure && addr != "" {
		return addr + "1"
	}
	return addr
}

// newFakeShard returns a shard whose master is at 10.0.0.2:700.
func newFakeShard() *fakeShard {
	s := &fakeShard{}
	s.moveTo("10.0.0.2:700")
	return s
}

func (s *fakeShard) moveTo(addr string) { s.addr.Store(&addr) }

// startCluster starts a server with a Redis Cluster port and a regular port.
func startCluster(tb testing.TB) (clients, others *testServer, shard *fakeShard) {
	tb.Helper()
	shard = newFakeShard()
	others = start(tb, func(c *respserver.Config) {
		c.Shard = shard
		c.Identity.ClusterPort = 7000
		c.Runtime.DebugCommand = "yes"
	})
	return serveCluster(tb, listenTCP(tb), others), others, shard
}

// serveCluster adds a Redis Cluster port to a running server.
func serveCluster(tb testing.TB, ln net.Listener, others *testServer) *testServer {
	tb.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	clients := &testServer{Server: others.Server, node: others.node, ln: ln, addr: ln.Addr().String(), cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(clients.done)
		if err := clients.ServeCluster(ctx, ln); err != nil {
			tb.Errorf("ServeCluster: %v", err)
		}
	}()
	tb.Cleanup(func() { // both listeners must stop together
		cancel()
		others.cancel()
		clients.stop(tb)
	})
	return clients
}

const (
	movedFoo        = "!MOVED 12182 10.0.0.2:700"
	readOnlyErr     = "!READONLY You can't write against a read only replica."
	crossSlot       = "!CROSSSLOT Keys in request don't hash to the same slot"
	clusterDisabled = "!ERR This instance has cluster support disabled"
)

// P8: A replica redirects Redis Cluster clients to the master but serves their reads after
// READONLY. Other clients are never redirected.
func TestReplicaRedirectsClusterClients(t *testing.T) {
	t.Parallel()
	clients, others, shard := startCluster(t)
	clients.node.setRole(topology.Role{LinkUp: true})
	runExchanges(t, clients.dial(t), []exchange{
		{"GET foo", movedFoo},
		{"SET foo 1", movedFoo},
		{"ASKING", "OK"},
		{"GET foo", movedFoo},
		{"READONLY", "OK"},
		{"GET foo", "null"},
		{"SET foo 1", movedFoo},
		{"MULTI", "OK"},
		{"GET foo", "QUEUED"},
		{"EXEC", "[null]"},
		{"READWRITE", "OK"},
		{"GET foo", movedFoo},
		{"READONLY", "OK"},
		{"RESET", "RESET"},
		{"GET foo", movedFoo},
		{"MULTI", "OK"},
		{"GET foo", movedFoo},
		{"EXEC", "!EXECABORT Transaction discarded because of previous errors."},
	})
	runExchanges(t, others.dial(t), []exchange{
		{"GET foo", "null"},
		{"READONLY", clusterDisabled},
		{"ASKING", clusterDisabled},
		{"CLUSTER KEYSLOT foo", clusterDisabled},
		{"CLUSTER COUNTKEYSINSLOT 1", clusterDisabled},
		{"MGET foo bar", "[null null]"},
		{"SELECT 1", "OK"},
		{"SET foo 1", readOnlyErr},
	})
	shard.moveTo("")
	clients.dial(t).want("GET foo", "!CLUSTERDOWN The cluster is down")

	clients.node.setRole(topology.Role{Forward: true, HandingOver: true})
	if before := shard.calls.Load(); clients.dial(t).do("SET foo 1") != "OK" || shard.calls.Load() != before {
		t.Error("a client was redirected before the new master was announced")
	}

	// A forwarding replica redirects too, but forwards the reads that it is allowed to serve.
	shard.moveTo("10.0.0.2:700")
	clients.node.setRole(topology.Role{Forward: true})
	views := clients.node.views.Load()
	runExchanges(t, clients.dial(t), []exchange{{"GET foo", movedFoo}, {"READONLY", "OK"}, {"GET foo", "1"}})
	if clients.node.views.Load() != views {
		t.Error("a forwarding replica read its own state")
	}
}

// P8: A command sent during an election waits for the result and is served if this node wins.
func TestClusterClientsWaitForTheNextMaster(t *testing.T) {
	t.Parallel()
	clients, _, shard := startCluster(t)
	shard.onCall = func() { clients.node.setRole(topology.Role{Master: true}) }
	clients.node.setRole(topology.Role{})
	p := clients.dial(t)
	p.send("GET foo", "SET foo 1", "GET foo")
	p.wantAll("null", "OK", "1")
}

// As in Redis, the keys of a command or of a whole transaction must be in one slot.
func TestCrossSlotCommandsAreRejected(t *testing.T) {
	t.Parallel()
	clients, _, _ := startCluster(t)
	runExchanges(t, clients.dial(t), []exchange{
		{"MGET foo bar", crossSlot},
		{"MGET foo {foo}bar", "[null null]"},
		{"MULTI", "OK"},
		{"SET foo 1", "QUEUED"},
		{"PING", "QUEUED"},
		{"SET bar 1", "QUEUED"},
		{"EXEC", crossSlot},
		{"EXEC", "!ERR EXEC without MULTI"},
		{"MULTI", "OK"},
		{"SET foo 1", "QUEUED"},
		{"SET {foo}2 1", "QUEUED"},
		{"EXEC", "[OK OK]"},
		{"MULTI", "OK"},
		{"MGET foo bar", crossSlot},
		{"EXEC", "!EXECABORT Transaction discarded because of previous errors."},
		{"WATCH foo bar", crossSlot},
		{"GET foo", "1"},
	})
}

// The Redis Cluster port has one database, and INFO and HELLO report cluster mode.
func TestClusterPortReportsClusterMode(t *testing.T) {
	t.Parallel()
	clients, others, _ := startCluster(t)
	p := clients.dial(t)
	runExchanges(t, p, []exchange{
		{"SELECT 0", "OK"},
		{"SELECT 1", "!ERR SELECT is not allowed in cluster mode"},
		{"SELECT 99", "!ERR SELECT is not allowed in cluster mode"},
		{"SELECT x", "!ERR value is not an integer or out of range"},
		{"MULTI", "OK"},
		{"SELECT 1", "!ERR SELECT is not allowed in cluster mode"},
		{"EXEC", "!EXECABORT Transaction discarded because of previous errors."},
		{"CLUSTER KEYSLOT foo", ":12182"},
	})
	for _, want := range []string{"redis_mode:cluster\r\n", "tcp_port:7000\r\n", "cluster_enabled:1\r\n"} {
		if info := p.do("INFO"); !strings.Contains(info, want) {
			t.Errorf("INFO lacks %q", want)
		}
	}
	if info := others.dial(t).do("INFO"); !strings.Contains(info, "redis_mode:standalone\r\n") || !strings.Contains(info, "cluster_enabled:0\r\n") {
		t.Error("INFO reports cluster mode on the regular port")
	}
	if hello := p.do("HELLO 2"); !strings.Contains(hello, "mode cluster") {
		t.Errorf("HELLO returned %s", hello)
	}
}

// Slot counts include earlier writes and exclude other databases.
func TestCountAndGetKeysInSlot(t *testing.T) {
	t.Parallel()
	clients, others, _ := startCluster(t)
	other := others.dial(t)
	runExchanges(t, other, []exchange{{"SELECT 1", "OK"}, {"SET foo 1", "OK"}})
	runExchanges(t, clients.dial(t), []exchange{
		{"CLUSTER COUNTKEYSINSLOT 12182", ":0"},
		{"CLUSTER GETKEYSINSLOT 12182 10", "[]"},
		{"SET foo 1", "OK"},
		{"SET bar 1", "OK"},
		{"CLUSTER COUNTKEYSINSLOT 12182", ":1"},
		{"CLUSTER COUNTKEYSINSLOT 5061", ":1"},
		{"CLUSTER GETKEYSINSLOT 12182 10", "[foo]"},
		{"SET {foo}2 1", "OK"},
		{"CLUSTER COUNTKEYSINSLOT 12182", ":2"},
		{"CLUSTER GETKEYSINSLOT 12182 0", "[]"},
		{"CLUSTER COUNTKEYSINSLOT 16384", "!ERR Invalid slot"},
		{"CLUSTER COUNTKEYSINSLOT -1", "!ERR Invalid slot"},
		{"CLUSTER COUNTKEYSINSLOT x", "!ERR value is not an integer or out of range"},
		{"CLUSTER GETKEYSINSLOT 1 -1", "!ERR Invalid slot or number of keys"},
		{"CLUSTER GETKEYSINSLOT 16384 1", "!ERR Invalid slot or number of keys"},
	})
	p := clients.dial(t)
	p.send("CLUSTER GETKEYSINSLOT 12182 1")
	if v := p.read(); v.Len() != 1 {
		t.Errorf("got %s, want one key", formatReply(v))
	}
}

// P5, P8: When the node steps down, Redis Cluster clients stay connected and are redirected to the
// next master. Those that sent READONLY are disconnected like regular clients.
func TestClusterClientsStayConnectedOnStepDown(t *testing.T) {
	t.Parallel()
	clients, others, _ := startCluster(t)
	stays, reads, other := clients.dial(t), clients.dial(t), others.dial(t)
	stays.want("SET foo 1", "OK")
	reads.want("READONLY", "OK")
	other.want("GET foo", "1")
	clients.node.setOutcome(command.Rejected)
	stays.want("SET foo 2", movedFoo)
	stays.want("MULTI", "OK")
	stays.want("SET foo 2", "QUEUED")
	stays.want("EXEC", movedFoo)
	blocked := clients.dial(t)
	blocked.send("DEBUG SLEEP 1000")
	eventually(t, "a connection is blocked", func() bool { return clients.Stats().Blocked == 1 })

	clients.node.setRole(topology.Role{LinkUp: true, Forward: true})
	clients.DrainMasterClients(canceledContext(), 0, quietPeriod)
	reads.wantClosed()
	other.wantClosed()
	blocked.wantAll("OK")
	blocked.wantClosed()
	stays.want("GET foo", movedFoo)
}

// A stopping node keeps redirecting clients and disconnects them only after they stop sending
// commands. Libraries switch to the new master shortly after the first MOVED.
func TestClusterClientsAreRedirectedBeforeShutdown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		clients := serveCluster(t, newMemoryListener(), startInMemory(t, func(c *respserver.Config) { c.Shard = newFakeShard() }))
		clients.node.setRole(topology.Role{LinkUp: true})
		p := clients.dial(t)
		p.want("GET foo", movedFoo)
		synctest.Wait() // the connection is idle when the drain starts
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		gone := make(chan struct{})
		go func() {
			clients.DrainClusterClients(ctx)
			close(gone)
		}()
		for _, pause := range []time.Duration{2 * time.Second, 100 * time.Millisecond} {
			<-time.After(pause)
			p.want("GET foo", movedFoo)
		}
		p.wantClosed()
		<-gone
		if ctx.Err() != nil {
			t.Error("the drain waits for a disconnected client")
		}
	})
}

// startFullStackCluster is like startFullStack, but adds a Redis Cluster port.
func startFullStackCluster(t *testing.T) (w *fullStack, clients *testServer) {
	t.Helper()
	w = startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.Shard = newFakeShard() })
	return w, serveCluster(t, listenTCP(t), w.testServer)
}

// P2: A script may read undeclared keys, which may be stale on a replica. Replicas therefore
// redirect scripts unless the client has sent READONLY.
func TestReplicaRedirectsScripts(t *testing.T) {
	t.Parallel()
	w, clients := startFullStackCluster(t)
	p := clients.dial(t)
	const script = "EVAL return(redis.call('get','foo')) 0"
	runExchanges(t, p, []exchange{{"SET foo 1", "OK"}, {script, "1"}})
	w.stepDown()
	p = clients.dial(t)
	runExchanges(t, p, []exchange{{script, "!MOVED 0 10.0.0.2:700"}, {"READONLY", "OK"}, {script, "1"}})
}

// Cluster clients send a command without keys to any node, and retry only after a redirection.
func TestReplicaRedirectsSessionCommands(t *testing.T) {
	t.Parallel()
	w, clients := startFullStackCluster(t)
	p := clients.dial(t)
	w.stepDown()
	runExchanges(t, p, []exchange{{"SESSION REVOKE web 42", "!MOVED 0 10.0.0.2:700"}, {"SESSION LIST web 42", "!MOVED 0 10.0.0.2:700"}})
}

// P8: A command that starts blocking just after the node has stepped down is also terminated.
// Otherwise it could wait forever on a partitioned node.
func TestClusterClientsDoNotBlockOnFormerMaster(t *testing.T) {
	t.Parallel()
	w, clients := startFullStackCluster(t)
	p := clients.dial(t)
	w.loop.Hold()
	p.send("BLPOP k 0")
	w.awaitHeld(t, 1)
	w.role.Store(&topology.Role{})
	w.DrainMasterClients(t.Context(), 0, quietPeriod)
	w.loop.Release()
	p.wantClosed()
}
