package forward

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// soon is the timeout for operations that take milliseconds on an idle machine.
const soon = 20 * time.Second

var errElsewhere = errors.New("this node is not the master")

func stringTable(tb testing.TB) *command.Table {
	tb.Helper()
	t, err := command.Join(command.StringSpecs())
	if err != nil {
		tb.Fatal(err)
	}
	return t
}

func byteArgs(list ...string) [][]byte {
	args := make([][]byte, len(list))
	for i, w := range list {
		args[i] = []byte(w)
	}
	return args
}

func call(tb testing.TB, name string, args ...string) command.Call {
	tb.Helper()
	return command.Call{Spec: stringTable(tb).ByName(name), Args: byteArgs(append([]string{name}, args...)...), User: "app"}
}

// fakePeer is a remote node that receives forwarded units.
type fakePeer struct {
	mu      sync.Mutex
	got     []string
	client  string // Client of the last batch
	outcome command.Outcome
	index   uint64
	pending []*command.Batch // batches that are never completed
}

// release completes the pending batches.
func (f *fakePeer) release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range f.pending {
		for i, n := 0, len(b.Requests); i < n; i++ {
			b.Complete(i, command.Rejected, resp.OK)
		}
	}
}

var _ Master = (*fakePeer)(nil)

func (f *fakePeer) set(o command.Outcome) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.outcome = o
}

func (f *fakePeer) executed() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]string(nil), f.got...)
}

func (f *fakePeer) Submit(b *command.Batch) {
	b.Start()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.client = string(b.Client)
	if f.outcome == command.Pending {
		f.pending = append(f.pending, b)
		return
	}
	deferred := false // defer everything after the key "long"
	for i, n := 0, len(b.Requests); i < n; i++ {
		if f.outcome == command.Rejected || deferred {
			why := resp.ErrReadOnly
			if deferred {
				why = resp.ErrDeferred
			}
			b.Complete(i, command.Rejected, resp.Err(why))
			continue
		}
		deferred = string(b.Requests[i].Args[1]) == "long"
		f.got = append(f.got, string(b.Requests[i].Args[1]))
		b.Complete(i, f.outcome, resp.OK)
	}
}

func (f *fakePeer) Index(context.Context) (uint64, error) { return f.index, nil }
func (f *fakePeer) Await(context.Context) (uint64, error) { return 1, nil }

func (f *fakePeer) Expire(context.Context, []store.ExpiredKey) (uint64, error) { return f.index, nil }

func (f *fakePeer) Versions(_ context.Context, _ int, keys [][]byte) ([]uint64, error) {
	return make([]uint64, len(keys)), nil
}

// awaitPending waits until the peer has a pending batch.
func (f *fakePeer) awaitPending(tb testing.TB) {
	tb.Helper()
	testkit.Eventually(tb, soon, "the peer has a pending batch", func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		return testkit.Check(len(f.pending) > 0, "no pending batch")
	})
}

// relayRig wraps the Relay of node n1, with a fake local Proposer and fake peers.
type relayRig struct {
	*Relay
	tb          testing.TB
	nodes       map[string]*fakePeer
	master      atomic.Pointer[string]
	here        []string // keys submitted to the local Proposer
	waited      atomic.Uint64
	isolated    atomic.Bool
	conns       sync.Map
	unreachable sync.Map // IDs of unreachable nodes
}

func newRelayRig(tb testing.TB) *relayRig {
	tb.Helper()
	r := &relayRig{tb: tb, nodes: map[string]*fakePeer{"n1": {outcome: command.Replied}, "n2": {outcome: command.Replied}, "n3": {outcome: command.Replied}}}
	r.follow("n2")
	r.Relay = NewRelay(RelayConfig{
		Self: "n1", DialTimeout: time.Second, MasterWait: 2 * time.Second,
		Submit: func(b *command.Batch) {
			b.Start()
			for i, n := 0, len(b.Requests); i < n; i++ {
				r.here = append(r.here, string(b.Requests[i].Args[1]))
				b.Complete(i, command.Replied, resp.OK)
			}
		},
		Expire:  func(context.Context, []store.ExpiredKey) error { return errElsewhere },
		Confirm: func(context.Context) error { return errElsewhere },
		Applied: func(_ context.Context, index uint64) error {
			r.waited.Store(index)
			return nil
		},
		Acked:    func(uint64) int64 { return 2 },
		Versions: func(context.Context, int, [][]byte) ([]uint64, error) { return nil, errElsewhere },
		Master:   func() string { return *r.master.Load() },
		Isolated: r.isolated.Load,
		Execute:  r.nodes["n1"].Submit,
		Dial: func(ctx context.Context, id string) (net.Conn, error) {
			if _, down := r.unreachable.Load(id); down {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			f := r.nodes[id]
			if f == nil {
				return nil, errElsewhere
			}
			near, there := net.Pipe()
			r.conns.Store(id, there)
			server := NewServer(Config{
				Disconnected: func(string) {},
				Acked:        func(uint64) int64 { return 0 },
				Master:       f, Table: stringTable(tb), Databases: func() int { return 16 },
				RepliedIndex: func() uint64 { return 77 }, Log: slog.New(slog.DiscardHandler),
			})
			go server.Serve(there, "n1") //nolint:contextcheck // returns when the connection closes
			return near, nil
		},
	})
	tb.Cleanup(func() {
		for _, f := range r.nodes {
			f.release()
		}
		r.Close()
	})
	return r
}

func (r *relayRig) follow(id string) { r.master.Store(&id) }

// submit submits one batch with a SET for each key.
func (r *relayRig) submit(keys ...string) *command.Batch {
	r.tb.Helper()
	b := r.setBatch(keys...)
	r.Submit(b)
	return b
}

// setBatch returns a batch with a SET for each key.
func (r *relayRig) setBatch(keys ...string) *command.Batch {
	r.tb.Helper()
	b := command.NewBatch()
	for _, k := range keys {
		b.Requests = append(b.Requests, command.Request{Call: call(r.tb, "set", k, "v")})
	}
	return b
}

func (r *relayRig) wait(b *command.Batch) {
	r.tb.Helper()
	select {
	case <-b.Done():
	case <-time.After(soon):
		r.tb.Fatal("timed out waiting for a batch to complete")
	}
}

func (r *relayRig) want(b *command.Batch, want ...command.Outcome) {
	r.tb.Helper()
	r.wait(b)
	for i, o := range want {
		if got := b.Requests[i].Outcome; got != o {
			r.tb.Errorf("request %d has outcome %d, want %d", i, got, o)
		}
	}
}

// Parked commands are sent in order on the next route, whether local or remote.
func TestParkedCommandsUseNextRoute(t *testing.T) {
	for w, name := range map[Route]string{Here: "here", ToMaster: "remote"} {
		t.Run(name, func(t *testing.T) {
			r := newRelayRig(t)
			r.SetRoute(ToMaster)
			r.want(r.submit("warm"), command.Replied) // establishes the connection
			r.SetRoute(Parked)
			var all []*command.Batch
			for _, k := range []string{"a", "b", "c"} {
				all = append(all, r.submit(k))
			}
			if len(r.here) > 0 || len(r.nodes["n2"].executed()) > 1 {
				t.Error("a parked command was executed")
			}
			r.SetRoute(w)
			all = append(all, r.submit("d"))
			for _, b := range all {
				r.want(b, command.Replied)
			}
			got := r.here
			if w == ToMaster {
				got = r.nodes["n2"].executed()[1:]
			}
			if len(got) != 4 || got[0] != "a" || got[1] != "b" || got[2] != "c" || got[3] != "d" {
				t.Errorf("executed %v", got)
			}
		})
	}
}

// A command that is rejected by a node other than the master is retried, and runs exactly once on
// the master.
func TestRejectedCommandsAreRetried(t *testing.T) {
	r := newRelayRig(t)
	r.nodes["n2"].set(command.Rejected)
	r.SetRoute(ToMaster)
	b := r.submit("a", "b")
	testkit.Eventually(t, soon, "the batch is retried", func() error {
		return testkit.Check(r.stats.retries.Load() > 0, "not yet")
	})
	r.follow("n3")
	r.want(b, command.Replied, command.Replied)
	if got := r.nodes["n3"].executed(); len(got) != 2 || len(r.nodes["n2"].executed()) != 0 {
		t.Errorf("n3 executed %v", got)
	}
	if r.Written() != 77 {
		t.Errorf("Written = %d, want 77", r.Written())
	}
}

// A command that was sent but got no response is in doubt, and no part of its batch is sent to
// another node (P5).
func TestCommandsWithoutResponseAreInDoubt(t *testing.T) {
	r := newRelayRig(t)
	r.nodes["n2"].set(command.Pending)
	r.SetRoute(ToMaster)
	r.Connect(t.Context(), "n2")
	b := r.submit("a", "b")
	r.nodes["n2"].awaitPending(t)
	there, _ := r.conns.Load("n2")
	r.follow("n3")
	_ = there.(net.Conn).Close()
	r.want(b, command.InDoubt, command.InDoubt)
	if got := r.nodes["n3"].executed(); len(got) != 0 {
		t.Errorf("n3 executed %v", got)
	}
}

// Reads that get no response are retried on the next master (P8). Some session libraries treat an
// error as an empty session and log the user out.
func TestReadsWithoutResponseAreRetried(t *testing.T) {
	r := newRelayRig(t)
	r.nodes["n2"].set(command.Pending)
	r.SetRoute(ToMaster)
	r.Connect(t.Context(), "n2")
	b := command.NewBatch()
	b.Requests = []command.Request{{Call: call(t, "get", "a")}, {Call: call(t, "get", "b")}}
	r.Submit(b)
	r.nodes["n2"].awaitPending(t)
	there, _ := r.conns.Load("n2")
	r.follow("n3")
	_ = there.(net.Conn).Close()
	r.want(b, command.Replied, command.Replied)
	if got := r.nodes["n3"].executed(); len(got) != 2 {
		t.Errorf("n3 executed %v", got)
	}
}

// A replaced connection stays open until its last response arrives. Later commands use the new
// connection (P8).
func TestRenewLosesNoResponse(t *testing.T) {
	r := newRelayRig(t)
	r.SetRoute(ToMaster)
	r.want(r.submit("first"), command.Replied)
	old := r.Connect(t.Context(), "n2")
	n2 := r.nodes["n2"]
	n2.set(command.Pending)
	waiting := r.submit("waiting")
	n2.awaitPending(t)
	renewed := make(chan struct{})
	go func() {
		defer close(renewed)
		r.Relay.conns.retire(soon, r.reconnect)
	}()
	testkit.Eventually(t, soon, "there is a new connection", func() error {
		return testkit.Check(r.Connect(t.Context(), "n2") != old, "no new connection")
	})
	n2.set(command.Replied)
	r.want(r.submit("later"), command.Replied)
	if old.Broken() {
		t.Error("the old connection closed before its last response")
	}
	n2.release()
	r.wait(waiting)
	<-renewed
	if !old.Broken() {
		t.Error("the old connection is still open")
	}
}

// When a node stops responding, the requests sent to it are immediately marked as in doubt and are
// not retried. Later commands go to the next master (P5, P8).
func TestDisconnectFailsRequestsImmediately(t *testing.T) {
	r := newRelayRig(t)
	r.nodes["n2"].set(command.Pending)
	r.SetRoute(ToMaster)
	r.Connect(t.Context(), "n2")
	b := r.submit("a", "b")
	r.nodes["n2"].awaitPending(t)
	r.follow("n3")
	r.Disconnect("n3") // not connected yet, so no effect
	select {
	case <-b.Done():
		t.Fatal("the batch completed while the master could still respond")
	case <-time.After(20 * time.Millisecond):
	}
	r.Disconnect("n2")
	r.want(b, command.InDoubt, command.InDoubt)
	r.want(r.submit("c"), command.Replied)
	if got := r.nodes["n3"].executed(); len(got) != 1 || got[0] != "c" {
		t.Errorf("n3 executed %v", got)
	}
}

func TestInDoubtOutcomeReachesClient(t *testing.T) {
	r := newRelayRig(t)
	r.nodes["n2"].set(command.InDoubt)
	r.SetRoute(ToMaster)
	r.want(r.submit("a", "b"), command.InDoubt, command.InDoubt)
}

// WAIT still counts replicas if the forwarding node itself becomes the master.
func TestNewMasterCountsItsOwnReplicas(t *testing.T) {
	r := newRelayRig(t)
	r.SetRoute(ToMaster)
	r.follow("n1")
	if n, err := r.Acknowledged(t.Context(), 1); n != 2 || err != nil {
		t.Errorf("%d replicas, %v", n, err)
	}
}

// If a client disconnects, its parked commands are not executed on any route, because the client
// has retried them elsewhere (P8).
func TestAbandonedCommandsAreDropped(t *testing.T) {
	for w, name := range map[Route]string{Here: "here", ToMaster: "remote"} {
		t.Run(name, func(t *testing.T) {
			r := newRelayRig(t)
			r.SetRoute(Parked)
			b := r.setBatch("a")
			b.Abandoned = func() bool { return true }
			r.Submit(b)
			r.SetRoute(w)
			r.want(b, command.InDoubt)
			if got := append(r.nodes["n2"].executed(), r.here...); len(got) != 0 {
				t.Errorf("executed %v", got)
			}
		})
	}
}

// Commands are still executed if the client half-closes its connection after sending them. There
// are two exceptions: commands for a former master, because the client may have moved to the new
// master, and blocking commands, which must not pop an element for a client that may be gone.
func TestHalfClosedClientsAreServed(t *testing.T) {
	scenario := func(t testing.TB, expectsMaster bool, wait store.WaitID, want command.Outcome) {
		r := newRelayRig(t)
		r.SetRoute(ToMaster)
		for range 2 { // without and with an existing connection to the master
			b := r.setBatch("a")
			b.Requests[0].Wait, b.ExpectsMaster = wait, expectsMaster
			b.Abandoned = func() bool { return true }
			r.Submit(b)
			r.want(b, want)
		}
	}
	synctest.Test(t, func(t *testing.T) { // the client is considered disconnected after lateAfter
		scenario(t, true, store.WaitID{}, command.InDoubt)
		scenario(t, false, store.WaitID{Process: 1, Seq: 1}, command.InDoubt)
		scenario(t, false, store.WaitID{}, command.Replied)
	})
}

// If a client disconnects while its commands are waiting for a master, they are not executed (P8).
func TestCommandsAbandonedDuringRetryAreDropped(t *testing.T) {
	for name, unsent := range map[string]func(r *relayRig){
		"refused":   func(r *relayRig) { r.nodes["n2"].set(command.Rejected) },
		"no master": func(r *relayRig) { r.follow("") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRelayRig(t)
			unsent(r)
			r.SetRoute(ToMaster)
			var gone atomic.Bool
			b := r.setBatch("a")
			b.Abandoned = gone.Load
			r.Submit(b)
			gone.Store(true)
			testkit.Pause(t.Context(), lateAfter+20*time.Millisecond)
			r.follow("n3")
			r.want(b, command.InDoubt)
			if got := r.nodes["n3"].executed(); len(got) != 0 {
				t.Errorf("executed %v", got)
			}
		})
	}
}

// Confirm and Expire wait until this node has applied the log up to the index returned by the
// master.
func TestReadsWaitForTheMastersIndex(t *testing.T) {
	r := newRelayRig(t)
	r.nodes["n2"].index = 1234
	if err := r.Confirm(t.Context()); err != nil || r.waited.Swap(0) != 1234 {
		t.Errorf("on a master that has yet to notice that it was deposed: %v", err)
	}
	r.SetRoute(ToMaster)
	if err := r.Confirm(t.Context()); err != nil || r.waited.Load() != 1234 {
		t.Errorf("%v, waited for %d", err, r.waited.Load())
	}
	r.waited.Store(0)
	if err := r.Expire(t.Context(), []store.ExpiredKey{{Key: "a"}}); err != nil || r.waited.Load() != 1234 {
		t.Errorf("%v, waited for %d", err, r.waited.Load())
	}
	if list, err := r.Versions(t.Context(), 0, byteArgs("a", "b")); err != nil || len(list) != 2 {
		t.Errorf("versions %v, %v", list, err)
	}
}

// P8: a resubmitted batch reaches the next master even if this node still considers itself the
// master.
func TestResubmittedCommandsWaitForTheNextMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.follow("n1")
		r.nodes["n1"].set(command.Rejected)
		b := r.setBatch("a", "b")
		b.Resubmitted = true
		r.Submit(b)
		synctest.Wait()

		r.follow("n2")
		r.want(b, command.Replied, command.Replied)
		if got := r.nodes["n2"].executed(); len(got) != 2 || len(r.here) != 0 {
			t.Errorf("n2 executed %v, and this node %v", got, r.here)
		}
	})
}

// P8: an isolated node does not make its clients wait for a master.
func TestIsolatedNodeRejectsCommandsPromptly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.follow("")
		r.isolated.Store(true)
		r.SetRoute(ToMaster)

		start := time.Now()
		r.want(r.submit("a"), command.Rejected)
		if err := r.Confirm(t.Context()); err == nil || time.Since(start) >= r.cfg.MasterWait {
			t.Errorf("Confirm = %v after %v", err, time.Since(start))
		}
	})
}

// A caching client gets the reply to a write only once this node can invalidate its cache.
func TestCachingClientsWaitForLocalApply(t *testing.T) {
	r := newRelayRig(t)
	r.SetRoute(ToMaster)
	b := r.setBatch("a")
	b.Caching = true
	r.Submit(b)
	r.want(b, command.Replied)
	if got := r.waited.Load(); got != 77 {
		t.Errorf("waited for index %d, want 77", got)
	}
}

// Release 0.1.0 rejects a frame that ends with a client's address, so none is sent at level 1.
func TestClientAddressIsSentFromLevel2(t *testing.T) {
	for level, want := range map[int]string{1: "node n1", 2: "192.0.2.1:5000"} {
		r := newRelayRig(t)
		r.SetRoute(ToMaster)
		r.cfg.Level = func() int { return level }
		for range 2 { // before and after the connection is established
			b := r.setBatch("a")
			b.Client = []byte("192.0.2.1:5000")
			r.Submit(b)
			r.wait(b)

			if got := r.nodes["n2"].client; got != want {
				t.Errorf("level %d: the master got the client %q, want %q", level, got, want)
			}
		}
	}
}
