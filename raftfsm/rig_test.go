package raftfsm_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit/loopback"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// wall is the start time of the fake clock, in ms.
const wall = 1_700_000_000_000

var settings = store.Settings{Databases: 16, MaxEntryBytes: 32 << 20, MaxBulkBytes: 32 << 20, WorkLimitMilli: 105}

// rig combines an FSM, a Proposer and a single-node loopback Raft.
type rig struct {
	t     testing.TB
	clock *clock.Fake
	store *store.Store
	fsm   *raftfsm.FSM
	loop  *loopback.Loop
	prop  *raftfsm.Proposer
	sink  *sink
	watch *watcher
	waits *waitRecorder
	fatal error

	settings store.Settings // the settings last passed to OnSettings
	called   func()         // if set, called for each command run by a local client's script
}

// update is an Update together with the entry's events.
type update struct {
	raftfsm.Update
	Events []store.Event
}

// sink records the updates that it receives.
type sink struct {
	mu      sync.Mutex
	updates []update
	events  []store.Event // events of the current entry
}

func (s *sink) Watching() bool { return true }

func (s *sink) Changed(_ int64, events []store.Event) { s.events = append(s.events, events...) }

func (s *sink) Applied(u raftfsm.Update) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updates = append(s.updates, update{u, s.events})
	s.events = nil
}

// updatesThrough waits until the sink has received the entry at index and returns all its updates.
func (r *rig) updatesThrough(index uint64) []update {
	r.t.Helper()
	var got []update
	eventually(r.t, "the sink receives the entry", func() bool {
		r.sink.mu.Lock()
		defer r.sink.mu.Unlock()
		got = r.sink.updates
		return len(got) > 0 && got[len(got)-1].Index >= index
	})
	return got
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

// newFSM returns an FSM with an empty store and a fake clock.
func newFSM(tb testing.TB) *rig {
	tb.Helper()
	return newFSMWith(tb, raftfsm.Lookup)
}

// newFSMWith is like newFSM but uses the given command lookup.
func newFSMWith(tb testing.TB, lookup func(name string) *command.Spec) *rig {
	tb.Helper()
	c := &clock.Fake{}
	c.SetWall(wall)
	c.Advance(time.Hour)
	r := newFSMOf(tb, c, lookup)
	r.clock = c
	return r
}

// newFSMOn returns an FSM with the given clock and additional commands.
func newFSMOn(tb testing.TB, c clock.Clock, more ...*command.Spec) *rig {
	tb.Helper()
	return newFSMOf(tb, c, func(name string) *command.Spec {
		for _, s := range more {
			if s.Name == name {
				return s
			}
		}
		return raftfsm.Lookup(name)
	})
}

func newFSMOf(tb testing.TB, c clock.Clock, lookup func(name string) *command.Spec) *rig {
	tb.Helper()
	r := &rig{t: tb, store: store.New(16), sink: &sink{}, watch: &watcher{}, waits: &waitRecorder{}}
	r.fsm = raftfsm.New(raftfsm.Config{
		Store: r.store, Lookup: lookup, Clock: c, Log: quiet(), Sink: r.sink, Watch: []raftfsm.Watcher{r.sink, r.watch}, Waits: r.waits,
		Fatal:      func(err error) { r.fatal = err },
		OnSettings: func(s store.Settings) { r.settings = s },
	})
	return r
}

// newRig returns a rig whose Proposer is running but has not proposed an establishing entry yet.
func newRig(tb testing.TB, change ...func(*raftfsm.ProposerConfig)) *rig {
	tb.Helper()
	r := newFSM(tb)
	r.run(change...)
	return r
}

// run starts a Proposer that stops when the test ends.
func (r *rig) run(change ...func(*raftfsm.ProposerConfig)) {
	r.t.Helper()
	r.runOver(r.fsm, change...)
}

// runOver is like run but lets the test wrap the FSM.
func (r *rig) runOver(applies loopback.FSM, change ...func(*raftfsm.ProposerConfig)) {
	r.t.Helper()
	r.loop = loopback.New(applies)
	cfg := raftfsm.ProposerConfig{
		FSM: r.fsm, Applier: r.loop, Log: quiet(), NodeID: "n1", ClusterID: func() string { return "c1" }, Settings: settings,
		HashSeed: [2]uint64{1, 2},
	}
	for _, fn := range change {
		fn(&cfg)
	}
	r.prop = raftfsm.NewProposer(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.prop.Run(ctx) }()
	r.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			r.t.Error(err)
		}
		r.loop.Close()
	})
}

// newMaster returns a rig whose node is the established master for term 1.
func newMaster(tb testing.TB, change ...func(*raftfsm.ProposerConfig)) *rig {
	tb.Helper()
	r := newRig(tb, change...)
	r.establish(1)
	return r
}

func (r *rig) establish(term uint64) {
	r.t.Helper()
	if err := r.prop.Establish(r.t.Context(), term); err != nil {
		r.t.Fatal(err)
	}
}

func req(spec *command.Spec, argv ...string) command.Request {
	args := [][]byte{[]byte(spec.Name)}
	for _, w := range argv {
		args = append(args, []byte(w))
	}
	return command.Request{Call: command.Call{Spec: spec, Args: args}}
}

func set(key, value string) command.Request { return req(raftfsm.SpecSet, key, value) }
func get(key string) command.Request        { return req(raftfsm.SpecGet, key) }
func incr(key string) command.Request       { return req(raftfsm.SpecIncr, key) }
func setUntil(key string, expireTime int64) command.Request {
	return req(raftfsm.SpecSet, key, "v", "PXAT", fmt.Sprint(expireTime))
}

func transaction(watch []command.Watched, queue ...command.Request) command.Request {
	x := &command.Exec{Watch: watch}
	for _, q := range queue {
		x.Queue = append(x.Queue, q.Call)
	}
	return command.Request{Call: command.Call{Spec: raftfsm.SpecExec}, Exec: x}
}

func batch(reqs ...command.Request) *command.Batch {
	b := command.NewBatch()
	b.Requests = append(b.Requests, reqs...)
	return b
}

func (r *rig) submit(reqs ...command.Request) *command.Batch {
	r.t.Helper()
	b := batch(reqs...)
	r.prop.Submit(b)
	waitDone(r.t, b)
	return b
}

// testTimeout is how long a test waits for an expected event.
const testTimeout = time.Minute

func waitDone(tb testing.TB, b *command.Batch) {
	tb.Helper()
	select {
	case <-b.Done():
	case <-time.After(testTimeout):
		tb.Fatal("timed out waiting for a batch to complete")
	}
}

// wire returns the RESP2 encoding of a reply.
func wire(v resp.Value) string { return string(v.Append(nil, 2)) }

// outcomes returns one string per request with its outcome and reply.
func outcomes(b *command.Batch) []string {
	var out []string
	for i := range b.Requests {
		switch r := &b.Requests[i]; r.Outcome {
		case command.Replied:
			out = append(out, wire(r.Reply))
		case command.Rejected:
			out = append(out, "rejected "+wire(r.Reply))
		case command.InDoubt:
			out = append(out, "doubt "+wire(r.Reply))
		default:
			out = append(out, "pending")
		}
	}
	return out
}

func wantOutcomes(tb testing.TB, b *command.Batch, want ...string) {
	tb.Helper()
	got := outcomes(b)
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		tb.Fatalf("got  %q\nwant %q", got, want)
	}
}

const (
	rejected = "rejected -READONLY You can't write against a read only replica.\r\n"
	doubt    = "doubt -INDOUBT leadership was lost during replication; the command may or may not have been executed\r\n"
	late     = "doubt -INDOUBT timed out waiting for a quorum to commit the command; it may or may not have been executed\r\n"
	ok       = "+OK\r\n"
	null     = "$-1\r\n"
)

// value returns the value of a key in database 0, or null.
func (r *rig) value(key string) string {
	v := null
	r.fsm.View(0, func(rd *store.Reader) {
		if e := rd.Peek([]byte(key)); e != nil {
			v = string(e.Value().Bytes())
		}
	})
	return v
}

// apply applies one entry as Raft would.
func (r *rig) apply(index uint64, data []byte) any {
	return r.fsm.Apply(&raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data})
}

// exclusively runs fn while no Apply call is running, as Raft does.
func (r *rig) exclusively(fn func()) {
	if r.loop != nil {
		r.loop.Do(fn)
		return
	}
	fn()
}

// freeze returns a snapshot of the current state, which the caller must release.
func (r *rig) freeze() raft.FSMSnapshot {
	r.t.Helper()
	var snap raft.FSMSnapshot
	var err error
	r.exclusively(func() { snap, err = r.fsm.Snapshot() })
	if err != nil {
		r.t.Fatal(err)
	}
	return snap
}

func (r *rig) snapshot() []byte {
	r.t.Helper()
	snap := r.freeze()
	defer snap.Release()
	var buf memorySink
	if err := snap.Persist(&buf); err != nil {
		r.t.Fatal(err)
	}
	return buf.Bytes()
}

func (r *rig) restore(encoded []byte) (err error) {
	r.exclusively(func() { err = r.fsm.Restore(io.NopCloser(bytes.NewReader(encoded))) })
	return err
}

// memorySink is an in-memory raft.SnapshotSink.
type memorySink struct {
	bytes.Buffer
	canceled, closed bool
}

func (m *memorySink) ID() string    { return "memory" }
func (m *memorySink) Cancel() error { m.canceled = true; return nil }
func (m *memorySink) Close() error  { m.closed = true; return nil }

func eventually(tb testing.TB, what string, cond func() bool) {
	tb.Helper()
	timeout := time.NewTimer(testTimeout)
	defer timeout.Stop()
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for !cond() {
		select {
		case <-poll.C:
		case <-timeout.C:
			if !cond() { // the machine may have stalled
				tb.Fatalf("timed out waiting until %s", what)
			}
			return
		}
	}
}
