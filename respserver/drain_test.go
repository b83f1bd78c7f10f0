package respserver_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

const quietPeriod = 20 * time.Millisecond

func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// startDrain marks the current connections for draining, but closes no idle ones.
func (r *testServer) startDrain() { r.DrainAll(canceledContext(), time.Hour) }

// drained drains all connections and reports whether none was left before ctx was done.
func (r *testServer) drained(ctx context.Context) bool {
	r.DrainAll(ctx, quietPeriod)
	return ctx.Err() == nil
}

// P8: During a drain, busy connections are closed after their reply and idle ones without delay.
func TestDrainClosesAfterReplies(t *testing.T) {
	t.Parallel()
	r := start(t)
	busy, idle := r.dial(t), r.dial(t)
	idle.want("PING", "PONG")
	r.node.setHold(true)
	busy.send("SET a 1")
	r.node.awaitHeld(t)
	r.startDrain()
	gone := make(chan bool, 1)
	go func() { gone <- r.drained(t.Context()) }()
	idle.wantClosed()
	select {
	case <-gone:
		t.Error("a connection was closed with a command in flight")
	default:
	}
	r.node.release(command.Replied)
	busy.wantAll("OK")
	busy.wantClosed()
	if !<-gone {
		t.Error("the drain did not complete")
	}
}

// Commands that have already arrived are answered before the connection closes.
func TestDrainAnswersReceivedCommands(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	r.node.setHold(true)
	p.send("SET a 1")
	r.node.awaitHeld(t)
	p.send("SET a 2")
	eventually(t, "the command has arrived", p.arrived)
	r.startDrain()
	r.node.setHold(false)
	r.node.release(command.Replied)
	p.wantAll("OK", "OK")
	p.wantClosed()
}

// P8: Commands that were read ahead while the client was blocked are answered before the connection
// closes.
func TestDrainAnswersReadAheadCommands(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.twoReplicas(0)
	p := r.dial(t)
	p.want("CLIENT ID", ":1")
	p.want("SET a 1", "OK")
	p.send("WAIT 1 0")
	eventually(t, "the connection is blocked", func() bool { return r.Stats().Blocked == 1 })
	other := r.dial(t)
	other.want("PING", "PONG")
	p.send("SET a 2")
	r.startDrain()
	other.send("CLIENT UNBLOCK 1")
	other.wantAll(":1")
	p.wantAll(":0", "OK")
	p.wantClosed()
}

// P8: A slow reader receives all of its replies before its connection is closed for being idle.
func TestDrainLetsSlowReadersFinish(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	const times, size = 4, 1 << 20
	p.want("SET a "+strings.Repeat("x", size), "OK")
	for range times {
		p.send("GET a")
	}
	eventually(t, "all commands are executed", func() bool { return r.Stats().Commands == times+1 && r.Stats().Buffers.Pending > 0 })
	r.startDrain()
	ctx, cancel := context.WithTimeout(t.Context(), 5*quietPeriod)
	defer cancel()
	if r.drained(ctx) {
		t.Error("the connection was closed before its replies were sent")
	}
	for i := range times {
		v, err := p.tryRead(testTimeout)
		if err != nil || len(v.Bytes()) != size {
			t.Fatalf("reply %d: %d bytes, %v", i, len(v.Bytes()), err)
		}
	}
	if !r.drained(t.Context()) {
		t.Error("the drain did not complete")
	}
	p.wantClosed()
}

// A connection with an open transaction or watched keys is not drained until EXEC.
func TestDrainWaitsForTransactions(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]string{"begun": "MULTI", "watched": "WATCH a"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			p := r.dial(t)
			p.want(first, "OK")
			r.startDrain()
			ctx, cancel := context.WithTimeout(t.Context(), 5*quietPeriod)
			defer cancel()
			if r.drained(ctx) {
				t.Error("the connection was closed")
			}
			if first != "MULTI" {
				p.want("MULTI", "OK")
			}
			p.want("SET a 1", "QUEUED")
			p.want("EXEC", "[OK]")
			p.wantClosed()
		})
	}
}

// A stopping node executes nothing for new connections.
func TestDrainAllTurnsAwayNewConnections(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.startDrain()
	r.dial(t).wantClosed()
}

// P8: only go-redis is disconnected before a new master is announced.
func TestOnlyEagerClientsLeaveBeforeAnnouncement(t *testing.T) {
	t.Parallel()
	r := start(t)
	eager, jedis, unnamed := r.dial(t), r.dial(t), r.dial(t)
	eager.want("CLIENT SETINFO LIB-NAME go-redis(,go1.26)", "OK")
	jedis.want("CLIENT SETINFO LIB-NAME jedis", "OK")
	unnamed.want("PING", "PONG")

	r.node.setRole(topology.Role{Forward: true, HandingOver: true})
	r.DrainEagerClients(t.Context(), quietPeriod, nil)
	eager.wantClosed()
	for range 2 {
		jedis.want("SET a 1", "OK")
		unnamed.want("SET a 1", "OK")
	}
}

// P2, P8: a former master forwards the commands of its clients until it has drained them, even if
// it serves new clients from its own state.
func TestFormerMasterForwardsUntilDrained(t *testing.T) {
	t.Parallel()
	r := start(t)
	early := r.dial(t)
	early.want("PING", "PONG")

	r.node.setRole(topology.Role{LinkUp: true})
	early.want("SET a 1", "OK")
	early.want("GET a", "1")
	if views := r.node.views.Load(); views != 0 {
		t.Errorf("%d local reads for a client of the master", views)
	}

	late := r.dial(t)
	late.want("GET a", "1")
	r.DrainMasterClients(t.Context(), 0, quietPeriod)
	early.wantClosed()
	late.want("GET a", "1")
}

// P8: a drain that runs out of time still answers WAIT, because the preceding write was executed.
func TestDrainAnswersWait(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.twoReplicas(1)
	p := r.dial(t)
	p.send("SET a 1", "WAIT 2 0")
	p.wantAll("OK")

	r.node.setRole(topology.Role{LinkUp: true})
	r.DrainMasterClients(canceledContext(), 0, quietPeriod)
	p.wantAll(":1")
	p.wantClosed()
}

// P8: an isolated node disconnects the clients that would wait for it without sending anything.
func TestIsolatedNodeClosesWaitingClients(t *testing.T) {
	t.Parallel()
	r := start(t)
	ofMaster := r.dial(t)
	ofMaster.want("PING", "PONG")

	r.node.setRole(topology.Role{Forward: true})
	subscriber, monitoring := r.dial(t), r.dial(t)
	subscriber.want("SUBSCRIBE a", "[subscribe a :1]")
	monitoring.want("PING", "PONG")

	r.node.setRole(topology.Role{Forward: true, Isolated: true})
	r.CloseWaiting()
	ofMaster.wantClosed()
	subscriber.wantClosed()
	monitoring.want("PING", "PONG")

	returning := r.dial(t)
	returning.want("SUBSCRIBE a", noMaster)
	returning.wantClosed()
}

// P8: A client that sends AUTH, HELLO, SELECT or PING is about to send a real command, so the
// connection is closed only after that command or once the client goes idle.
func TestDrainWaitsForCommandAfterHandshake(t *testing.T) {
	t.Parallel()
	r := start(t)
	p, silent := r.dial(t), r.dial(t)
	p.want("PING", "PONG")
	silent.want("PING", "PONG")
	r.startDrain()
	for _, first := range []struct{ line, reply string }{
		{"PING", "PONG"}, {"SELECT 1", "OK"}, {"CLIENT SETNAME me", "OK"}, {"ECHO a", "a"}, {"AUTH default any", "OK"},
	} {
		p.want(first.line, first.reply)
	}
	p.want("SET a 1", "OK")
	p.wantClosed()
	silent.want("PING", "PONG")
	if !r.drained(t.Context()) {
		t.Error("the drain did not complete")
	}
	silent.wantClosed()
}

// P8: Drained clients see EOF rather than a reset, even if they are in the middle of sending a
// command. Such commands are not executed, and the server does not wait for these clients.
func TestDrainedClientsSeeNoReset(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.LingerTimeout = time.Hour })
	idle := r.dial(t)
	idle.want("PING", "PONG")
	r.DrainAll(t.Context(), quietPeriod)
	if err := idle.expectEOF(); err != nil {
		t.Error(err)
	}
	if n := len(r.node.batchSizes()); n != 0 {
		t.Errorf("%d batches were executed", n)
	}
	r.stop(t)
}

// expectEOF checks that the server closes the connection cleanly. It sends commands before and
// after reading EOF, which would fail if the connection had been reset.
func (p *peer) expectEOF() error {
	commands := bytes.Repeat(encode("SET a 1"), 3)
	_ = p.conn.SetWriteDeadline(time.Now().Add(testTimeout))
	_, before := p.conn.Write(commands)
	v, end := p.tryRead(testTimeout)
	if before != nil || !errors.Is(end, io.EOF) {
		return fmt.Errorf("sending: %v; read %s, %v, want EOF", before, formatReply(v), end) //nolint:errorlint // not inspected
	}
	for range 3 {
		if _, err := p.conn.Write(commands); err != nil {
			return fmt.Errorf("sending after EOF: %w", err)
		}
	}
	return nil
}

func timedOut(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout()
}

type fakeForwarder struct{ versions, acked error }

func (p fakeForwarder) Written() uint64 { return 9 }

func (p fakeForwarder) Versions(_ context.Context, _ int, keys [][]byte) ([]uint64, error) {
	return make([]uint64, len(keys)), p.versions
}

func (p fakeForwarder) Acknowledged(_ context.Context, index uint64) (int64, error) {
	return int64(index), p.acked
}

// withForwarding makes the fake node forward commands to the master.
func withForwarding(p fakeForwarder) func(*respserver.Config) {
	return func(c *respserver.Config) {
		c.Forwarder = p
		c.Roles.(*fakeNode).setRole(topology.Role{Forward: true, MasterHost: "m", MasterPort: 1, LinkUp: true})
	}
}

// limitedSubmitter answers only the first few requests of each batch and rejects the rest because
// their replies are too large. The reply for the key "huge" is always too large.
type limitedSubmitter struct {
	*fakeNode
	capacity int
}

func (n limitedSubmitter) Submit(b *command.Batch) {
	b.Start()
	for i := range len(b.Requests) {
		if r := &b.Requests[i]; i >= n.capacity || string(r.Args[1]) == "huge" {
			b.Complete(i, command.Rejected, resp.Err(resp.ErrReplyTooBig))
		} else {
			b.Complete(i, command.Replied, n.apply(r))
		}
	}
}

// Forwarded reads succeed regardless of their combined reply size. A read is rejected only if its
// own reply is too large.
func TestForwardedReadsAreRetriedWhenBatchIsTooLarge(t *testing.T) {
	t.Parallel()
	r := start(t, withForwarding(fakeForwarder{}), func(c *respserver.Config) { c.Submit = limitedSubmitter{c.Submit.(*fakeNode), 2} })
	p := r.dial(t)
	p.want("SET a 1", "OK")
	p.send("GET a", "GET a", "GET a", "GET huge", "NOSUCH", "GET a", "GET a", "GET a", "GET huge", "PING")
	tooBig := "!" + string(resp.ErrReplyTooBig)
	p.wantAll("1", "1", "1", tooBig, "!ERR unknown command 'NOSUCH', with args beginning with: ", "1", "1", "1", tooBig, "PONG")
}

// A forwarding node sends both writes and reads to the master but reports itself as a replica.
func TestForwardingNodeForwardsReadsAndWrites(t *testing.T) {
	t.Parallel()
	r := start(t, withForwarding(fakeForwarder{}))
	p := r.dial(t)
	p.want("SET a 1", "OK")
	p.want("GET a", "1")
	if n, views := len(r.node.batchSizes()), r.node.views.Load(); n != 2 || views != 0 {
		t.Errorf("%d batches, %d local reads", n, views)
	}
	if got := p.do("ROLE"); !strings.HasPrefix(got, "[slave m :1 connected") {
		t.Errorf("ROLE returned %s", got)
	}
	if got := p.do("INFO replication"); !strings.Contains(got, "role:slave") || !strings.Contains(got, "master_failover_state:no-failover") {
		t.Errorf("INFO returned %s", got)
	}
	for _, unit := range []struct{ first, reply string }{{"PING", "[1 PONG 1]"}, {"WATCH a b", "null[]"}} {
		p.do(unit.first) // key "a" was written above, so the version from the fake master is stale
		p.want("MULTI", "OK")
		p.want("GET a", "QUEUED")
		p.want("PING", "QUEUED")
		p.want("GET a", "QUEUED")
		p.want("EXEC", unit.reply)
	}
	p.want("WAIT 3 0", ":9")
}

// A forwarding node may not have applied its client's writes yet, so it never reads its own state
// without a read barrier, even if read-mode is set to "local" (P2).
func TestForwardingNodeIgnoresLocalReads(t *testing.T) {
	t.Parallel()
	r := start(t, withForwarding(fakeForwarder{}), func(c *respserver.Config) { c.ReadMode = "local" })
	r.dial(t).want("GET a", "null")
	if views := r.node.views.Load(); views != 0 {
		t.Errorf("%d local reads", views)
	}
	tracking := r.dialRESP3(t)
	tracking.want("CLIENT TRACKING ON", "OK")
	before := r.node.confirms.Load()
	tracking.want("GET a", "null")
	if r.node.confirms.Load() == before {
		t.Error("a tracked read did not wait for a read barrier")
	}
}

// If the master is unreachable, WATCH fails together with its transaction, and WAIT counts no
// replicas.
func TestForwardingNodeWithoutMaster(t *testing.T) {
	t.Parallel()
	r := start(t, withForwarding(fakeForwarder{errNotMaster, errNotMaster}))
	p := r.dial(t)
	p.send("WATCH a", "MULTI")
	p.wantAll(noMaster, "OK")
	p.want("SET a 1", noMaster)
	p.want("EXEC", execAbort)
	p.wantClosed()

	p = r.dial(t)
	p.want("SET a 1", "OK")
	p.want("WAIT 1 10", ":0")
	r.node.setRole(topology.Role{Forward: true, HandingOver: true})
	if got := p.do("INFO replication"); !strings.Contains(got, "master_failover_state:failover-in-progress") {
		t.Errorf("INFO returned %s", got)
	}
}

// P8: a node that can neither serve nor forward a command answers the rest of the pipeline and then
// closes the connection, so that the client looks for the master again.
func TestRefusalClosesTheConnection(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.setRole(topology.Role{LinkUp: true})
	reader, writer, tx := r.dial(t), r.dial(t), r.dial(t)
	reader.want("GET a", "null")

	writer.send("SET a 1", "GET a", "PING")
	writer.wantAll(readOnly, "null", "PONG")
	writer.wantClosed()

	tx.want("MULTI", "OK")
	tx.want("SET a 1", readOnly)
	tx.want("GET a", "QUEUED")
	tx.want("EXEC", execAbort)
	tx.wantClosed()

	reader.want("GET a", "null")
	r.node.setRole(topology.Role{Loading: true})
	reader.want("PING", loading)
	reader.want("GET a", loading)
	reader.wantClosed()
}

// P8: commands wait for a forwarding node to catch up, unless the node is isolated.
func TestCommandsWaitForLoading(t *testing.T) {
	t.Parallel()
	for want, next := range map[string]topology.Role{
		"OK":    {Forward: true},
		loading: {Forward: true, Loading: true, Isolated: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := startInMemory(t, func(c *respserver.Config) { c.UnavailableWait = time.Hour })
			r.node.setRole(topology.Role{Forward: true, Loading: true})
			p := r.dial(t)
			p.send("SET a 1")
			synctest.Wait()

			r.node.setRole(next)
			p.wantAll(want)
		})
	}
}

// P8: a promoted replica closes each connection at a point where no command fails, and keeps those
// that it accepted as master.
func TestPromotionDrainsReplicaClients(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.setRole(topology.Role{LinkUp: true})
	idle, tx, stuck := r.dial(t), r.dial(t), r.dial(t)
	idle.want("GET a", "null")
	tx.want("MULTI", "OK")
	stuck.want("MULTI", "OK")
	r.node.setRole(topology.Role{Master: true, LinkUp: true}) // a successor still reports the old master
	late := r.dial(t)
	late.want("SET a 1", "OK")

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); r.DrainReplicaClients(ctx, quietPeriod) }()
	idle.wantClosed()
	tx.want("GET a", "QUEUED")
	tx.want("EXEC", "[1]")
	tx.wantClosed()
	stuck.want("GET a", "QUEUED")
	cancel()
	<-done
	stuck.wantClosed()
	late.want("GET a", "1")
}

// P8: a forwarding replica already acts as master, so its promotion affects only the clients that
// have asked for its role.
func TestPromotionKeepsForwardedClients(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.setRole(topology.Role{LinkUp: true, Forward: true})
	plain := r.dial(t)
	plain.want("PING", "PONG")
	var informed []*peer
	for _, line := range []string{"ROLE", "HELLO", "INFO"} {
		p := r.dial(t)
		p.do(line)
		informed = append(informed, p)
	}
	r.node.setRole(topology.Role{Master: true})
	r.DrainReplicaClients(t.Context(), quietPeriod)
	for _, p := range informed {
		p.wantClosed()
	}
	plain.want("SET a 1", "OK")
}
