package respserver_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/frontend/notify"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/internal/testkit/loopback"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// fullStack is a server that runs the real state machine and Proposer on top of a fake Raft, which
// can lose leadership on demand.
type fullStack struct {
	*testServer
	fsm      *raftfsm.FSM
	store    *store.Store
	loop     *loopback.Loop
	proposer *raftfsm.Proposer
	tracked  *tracking.Table
	waits    *blocking.Waiters
	feed     *notify.Feed
	role     atomic.Pointer[topology.Role]

	// timeouts is the clock for all waits on the log. It is paused until resumeTimeouts is called,
	// so that a busy machine cannot make a command time out.
	timeouts       clock.Pausable
	resumeTimeouts func()
}

func (w *fullStack) Role() topology.Role { return *w.role.Load() }

func (w *fullStack) Users() *acl.Users { return w.store.Users() }

// Confirm succeeds while the node is the established master of the current Raft term.
func (w *fullStack) Confirm(context.Context) error {
	if term := w.proposer.Established(); term == 0 || term != w.loop.Term() {
		return errNotMaster
	}
	return nil
}

type fullStackState struct {
	*raftfsm.FSM
	*raftfsm.Proposer
}

func fullTable(tb testing.TB) *command.Table {
	tb.Helper()
	var t *command.Table
	t, err := command.Join(command.DataSpecs(), command.SessionSpecs(), command.InternalSpecs(), command.TableSpecs(func() *command.Table { return t }),
		respserver.ConnectionSpecs(), respserver.TransactionSpecs(), respserver.ServerSpecs(), adminapi.Commands(&adminapi.Config{}), clusterapi.Commands(nil), respserver.SubscribeSpecs(),
		respserver.PubSubSpecs(), command.PublishSpecs(), faultySpecs())
	if err != nil {
		tb.Fatal(err)
	}
	return t
}

// startFullStack starts a server whose node is the master for term 1.
func startFullStack(tb testing.TB, changes ...func(*respserver.Config, *raftfsm.ProposerConfig)) *fullStack {
	tb.Helper()
	return startFullStackOn(tb, listenTCP(tb), changes...)
}

func startFullStackOn(tb testing.TB, ln net.Listener, changes ...func(*respserver.Config, *raftfsm.ProposerConfig)) *fullStack {
	tb.Helper()
	table := fullTable(tb)
	quiet := slog.New(slog.DiscardHandler)
	hub := pubsub.NewHub(pubsub.Limits{})
	w := &fullStack{tracked: tracking.New(tracking.Limits{}), store: store.New(16), feed: notify.New(hub, func() { tb.Error("a message was lost") })}
	w.timeouts.Pause()
	w.resumeTimeouts = sync.OnceFunc(w.timeouts.Resume)
	w.waits = blocking.New(blocking.Config{
		Timeouts: &w.timeouts,
		Process:  func() uint64 { return 7 },
		End:      func(ctx context.Context, id store.WaitID) error { return w.proposer.EndWaits(ctx, id) },
	})
	w.fsm = raftfsm.New(raftfsm.Config{
		Store: w.store, Lookup: table.ByName, Clock: clock.System{}, Log: quiet, Sink: feedSink{w.feed},
		Watch: []raftfsm.Watcher{notify.NewInvalidator(w.tracked), w.feed, w.waits},
		Waits: w.waits,
		Called: func(reader int64, c *command.Call, reply resp.Value, work int64) {
			w.RecordScriptCall(reader, c, reply, work)
		},
		OnSettings: func(s store.Settings) { w.feed.Select(s.NotifyEvents) },
		Fatal:      func(err error) { tb.Errorf("the state machine stopped: %v", err) },
	})
	w.loop = loopback.New(w.fsm)
	tb.Cleanup(w.loop.Close)
	n := newFakeNode()
	cfg := baseConfig(n)
	cfg.Tracking, cfg.Hub, cfg.Messages, cfg.Waiters = w.tracked, hub, w.feed, w.waits
	cfg.Users, cfg.Timeouts = w, &w.timeouts
	settings := store.Settings{Databases: 16, MaxEntryBytes: 32 << 20, MaxBulkBytes: 32 << 20}
	prop := raftfsm.ProposerConfig{
		FSM: w.fsm, Applier: w.loop, Log: quiet, NodeID: "n1", ClusterID: func() string { return "c1" },
		Settings: settings, HashSeed: [2]uint64{1, 2}, Timeouts: &w.timeouts,
	}
	for _, change := range changes {
		change(&cfg, &prop)
	}
	w.proposer = raftfsm.NewProposer(prop)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = w.proposer.Run(ctx) }) // always returns nil
	running.Go(func() { _ = w.feed.Run(ctx) })
	tb.Cleanup(func() {
		cancel()
		running.Wait()
	})
	cfg.Table, cfg.Submit, cfg.Confirm, cfg.Roles, cfg.Data = table, w.proposer, w, w, fullStackState{w.fsm, w.proposer}
	cfg.Withdraw, cfg.Renewals = w.proposer.Withdraw, w.fsm
	cfg.Level, cfg.SizeOf, cfg.Runtime.MaxEntryBytes = w.fsm.Level, raftfsm.SizeOf, int(settings.MaxEntryBytes)
	w.establish(tb)
	w.initUsers(tb, table)
	w.testServer = serve(tb, ln, n, cfg)
	tb.Cleanup(w.resumeTimeouts)
	return w
}

// initUsers initializes the replicated users, as the first master does.
func (w *fullStack) initUsers(tb testing.TB, table *command.Table) {
	tb.Helper()
	var args [][]byte
	for _, arg := range command.ShareUsers() {
		args = append(args, []byte(arg))
	}
	b := command.NewBatch()
	b.Requests = []command.Request{{Call: command.Call{Spec: table.ByName(string(args[0])), Args: args}}}
	w.proposer.Submit(b)
	<-b.Done()
	if r := b.Requests[0].Reply; r.IsError() {
		tb.Fatal(formatReply(r))
	}
}

// feedSink delivers each entry's messages, as a node does.
type feedSink struct{ feed *notify.Feed }

func (s feedSink) Applied(raftfsm.Update) { s.feed.Flush() }

// establish makes the node master of the current term, retrying if Raft rejects the entry.
func (w *fullStack) establish(tb testing.TB) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	eventually(tb, "the node is established", func() bool { return w.proposer.Establish(ctx, w.loop.Term()) == nil })
	w.role.Store(&topology.Role{Master: true})
}

// stepDown follows the same sequence as a real node that is cut off from the majority.
func (w *fullStack) stepDown() {
	w.resumeTimeouts() // waiters can no longer be canceled through the log
	w.proposer.StepDown()
	w.waits.Deposed()
	w.role.Store(&topology.Role{})
	w.CloseMasterOnly()
	w.CloseWaiting()
}

// reelect makes the node master of a new term.
func (w *fullStack) reelect(tb testing.TB) {
	tb.Helper()
	w.loop.Elect()
	w.establish(tb)
}

// awaitHeld waits until Raft holds n entries.
func (w *fullStack) awaitHeld(tb testing.TB, n int) {
	tb.Helper()
	eventually(tb, "raft holds the entries", func() bool { return w.loop.Pending() == n })
}

// If leadership is lost while an entry is in flight, its commands and inline reads are in doubt.
// Later commands are not executed, and the connection closes. The next term decides whether the
// entry commits.
func TestLeadershipLossWithEntryInFlight(t *testing.T) {
	t.Parallel()
	for _, committed := range []bool{true, false} {
		for _, proto := range []string{"2", "3"} {
			w := startFullStack(t)
			p := w.dial(t)
			p.do("HELLO " + proto)
			p.want("SET a old", "OK")
			w.loop.Hold()
			p.send("SET a new", "GET a", "NOSUCH", "INCR n", "MULTI", "SET b 1", "EXEC", "KEYS *", "SET late 1", "PING")
			w.awaitHeld(t, 1)
			w.loop.LoseLeadership(committed)
			p.wantClosed()
			w.stepDown()
			w.loop.Release()
			w.reelect(t)
			q := w.dial(t)
			if committed {
				q.want("MGET a n b late", "[new 1 1 null]")
			} else {
				q.want("MGET a n b late", "[old null null null]")
			}
		}
	}
}

// On step-down, entries already handed to Raft are in doubt, queued requests are rejected, and idle
// connections and subscribers are closed.
func TestStepDownCompletesAllRequests(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	idle, listener, tx := w.dial(t), w.dial(t), w.dial(t)
	idle.want("PING", "PONG")
	listener.want("SUBSCRIBE a", "[subscribe a :1]")
	tx.send("WATCH a", "MULTI", "SET a 1")
	tx.wantAll("OK", "OK", "QUEUED")
	w.loop.Hold()
	sent := w.dial(t)
	sent.send("INCR sent", "GET sent")
	w.awaitHeld(t, 1)
	var unsent []*peer
	for range 3 {
		p := w.dial(t)
		p.send("INCR unsent", "GET unsent", "MULTI", "INCR unsent", "EXEC")
		unsent = append(unsent, p)
	}
	eventually(t, "the other requests are queued", func() bool { return w.proposer.Stats().Queued == len(unsent) })
	w.stepDown()
	sent.wantClosed()
	for _, p := range unsent {
		p.wantAll(readOnly, readOnly, "OK", "QUEUED", readOnly)
		p.wantClosed()
	}
	for _, p := range []*peer{idle, listener, tx} {
		p.wantClosed()
	}
	w.loop.Release()
	eventually(t, "no connection is left", func() bool { return w.Stats().Connected == 0 })
	w.dial(t).want("SET a 1", readOnly)
	replica := w.dial(t)
	replica.want("GET unsent", "null")
	replica.want("ROLE", "[slave  :0 connect :0]")
	w.reelect(t)
	replica.want("SET a 1", "OK")
	replica.wantClosed() // ROLE has told this client that the node is a replica
}

// When Raft definitively rejects an entry, its commands are resubmitted, and later commands do not
// overtake them.
func TestRaftRejectionsAreDefinite(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]error{"the queue is full": raft.ErrEnqueueTimeout, "a transfer is in progress": raft.ErrLeadershipTransferInProgress} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := startFullStack(t)
			p := w.dial(t)
			w.loop.Fail(fault)
			p.send("SET a 1", "GET a", "WATCH a", "MULTI", "INCR b", "GET b", "EXEC")
			p.wantAll("OK", "1", "OK", "OK", "QUEUED", "QUEUED", "[:1 1]")
			p.want("DEL a", ":1")
			w.loop.Fail(fault)
			p.send("KEYS *", "MULTI", "INCR b", "SELECT 3", "EXEC", "GET b")
			p.wantAll("[b]", "OK", "QUEUED", "QUEUED", "[:2 OK]", "null")
		})
	}
}

// If Raft never completes an entry, its commands are in doubt after a timeout and the connection
// closes.
func TestDroppedEntriesTimeOut(t *testing.T) {
	t.Parallel()
	dropping := &droppingRaft{dropped: make(chan struct{}, 1), ended: make(chan struct{})}
	t.Cleanup(func() { close(dropping.ended) })
	w := startFullStack(t, func(_ *respserver.Config, p *raftfsm.ProposerConfig) {
		p.Timeout = 100 * time.Millisecond
		dropping.Applier, p.Applier = p.Applier, dropping
	})
	p := w.dial(t)
	dropping.drops.Store(true)
	p.send("SELECT 2", "SET a 1", "ECHO x", "CLIENT REPLY OFF", "SET b 1")
	<-dropping.dropped
	w.resumeTimeouts()
	p.wantAll("OK")
	p.wantClosed()
}

// droppingRaft accepts entries but never applies them.
type droppingRaft struct {
	raftfsm.Applier
	drops   atomic.Bool
	dropped chan struct{} // signaled when an entry is dropped
	ended   chan struct{} // closing it resolves the futures of dropped entries
}

func (f *droppingRaft) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	if f.drops.Load() {
		wake.Notify(f.dropped)
		return droppedFuture{ended: f.ended}
	}
	return f.Applier.Apply(cmd, timeout)
}

type droppedFuture struct {
	raft.ApplyFuture
	ended chan struct{}
}

func (f droppedFuture) Index() uint64 { return 7 }

func (f droppedFuture) Error() error {
	<-f.ended
	return raft.ErrRaftShutdown
}

// A transaction that is in doubt does not run its local commands.
func TestTransactionInDoubtRunsNoLocals(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	w.loop.Hold()
	p.send("MULTI", "SET a 1", "CLIENT SETNAME renamed", "SUBSCRIBE a", "HELLO 3", "EXEC")
	w.awaitHeld(t, 1)
	other := w.dial(t)
	w.loop.LoseLeadership(false)
	p.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED")
	p.wantClosed()
	if got := other.do("CLIENT LIST"); strings.Contains(got, "renamed") {
		t.Error(got)
	}
}

// A command aborts EXEC if and only if it modifies a watched key.
func TestWatchOverTheLog(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	for name, change := range map[string]struct {
		by  string
		hit bool
	}{
		"set": {"SET k 2", true}, "set to the same": {"SET k 1", true}, "deleted": {"DEL k", true}, "another key": {"SET other 1", false},
		"new TTL": {"PEXPIRE k 100000", true}, "read": {"GET k", false}, "flushed": {"FLUSHDB", true}, "renamed onto": {"RENAME k2 k", true},
		"swapped": {"SWAPDB 0 1", true}, "moved": {"MOVE k 1", true}, "touched": {"TOUCH k", false}, "failed": {"INCRBY k x", false},
		"copied over": {"COPY k2 k REPLACE", true}, "copied from": {"COPY k k3", false}, "no-op PERSIST": {"PERSIST k", false},
		"not set": {"SET k 9 NX", false}, "flushed elsewhere": {"FLUSHALL", true},
	} {
		for _, body := range []string{"SET result 1", "GET k2"} {
			p, other := w.dial(t), w.dial(t)
			p.send("FLUSHALL", "MSET k 1 k2 2", "WATCH none k")
			p.wantAll("OK", "OK", "OK")
			other.do(change.by)
			p.send("MULTI", body, "EXEC")
			p.wantAll("OK", "QUEUED")
			if got := formatReply(p.read()); (got == "null[]") != change.hit {
				t.Errorf("%s, then EXEC of %s: %s", name, body, got)
			}
		}
	}
}

// The reads in a pipeline see all earlier writes and no later ones, regardless of how the commands
// are grouped.
func TestReadsNeverOvertakeWrites(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	var lines, want []string
	for i := range 1500 { // spans several pipelines, batches and entries
		n := strings.Repeat("x", i%7)
		lines = append(lines, "GETRANGE k 0 -1", "SET k "+n+"v", "GET k")
		if i == 0 {
			want = append(want, "")
		} else {
			want = append(want, strings.Repeat("x", (i-1)%7)+"v")
		}
		want = append(want, "OK", n+"v")
		switch i % 50 {
		case 7:
			lines, want = append(lines, "KEYS *"), append(want, "[k]")
		case 17:
			lines, want = append(lines, "MULTI", "GET k", "STRLEN k", "EXEC"), append(want, "OK", "QUEUED", "QUEUED", "["+n+"v :"+string(rune('1'+len(n)))+"]")
		case 27:
			lines, want = append(lines, "DEL k", "EXISTS k", "SET k "+n+"v"), append(want, ":1", ":0", "OK")
		}
	}
	go p.send(lines...)
	p.wantAll(want...)
}

// READONLY errors state the cause of an ongoing outage.
func TestErrorsIncludeOutageReason(t *testing.T) {
	t.Parallel()
	var why atomic.Pointer[string]
	why.Store(new(""))
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.Outage = func() string { return *why.Load() } })
	w.stepDown()
	p := w.dial(t)
	p.want("SET k 1", readOnly)
	why.Store(new("NO MASTER for 42 s."))
	w.dial(t).want("SET k 1", readOnly+" NO MASTER for 42 s.")
}
