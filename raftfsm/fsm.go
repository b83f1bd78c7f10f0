// Package raftfsm implements the replicated state machine: the log entry encoding, the FSM that
// applies entries to the store, the Proposer that batches client requests into entries, key
// expiration, and the snapshot format. It calls Raft only through Applier and does not deal with
// sockets, membership or files.
package raftfsm

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/crash"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Update describes the effect of one log entry or restored snapshot.
type Update struct {
	Index, Term uint64
	// SystemChanged is set if settings, members or their health may have changed.
	SystemChanged bool
	// Establishing is set for the first entry of a master's term; Master is that node's ID.
	Establishing bool
	Master       string
	// Restored is set if a snapshot replaced the state.
	Restored bool
}

// Sink is notified of every applied entry in index order. It is called on the FSM goroutine without
// any lock held and must return quickly.
type Sink interface {
	Applied(u Update)
}

// Watcher receives the keyspace events of each unit.
type Watcher interface {
	// Watching reports whether events are currently needed. It is called without locks after each
	// unit that changed something, and must cost no more than an atomic load.
	Watching() bool
	// Changed receives a unit's events, followed by the events of any waiters that the unit
	// unblocked. It is called in log order on the FSM goroutine, after the store lock is released
	// and before the request completes. origin is the batch's Origin, or 0 if the request did not
	// come from this node. events is valid only during the call.
	Changed(origin int64, events []store.Event)
}

// Waits is notified when waiters (blocked commands such as BLPOP) complete. Its methods are called
// on the FSM goroutine, after the events of the unit that released the waiter.
type Waits interface {
	// Ended reports the outcome of a waiter, which may belong to any node: Replied, or Rejected if
	// it consumed nothing and never will.
	Ended(id store.WaitID, o command.Outcome, reply resp.Value)
	// Lost reports that waiters may have completed even though Ended was not called.
	Lost()
}

// Busy is notified when the FSM executes requests that may hold the store's lock for as long as
// work-limit allows: those of a log entry, or an expensive read. Begin is called only once the lock
// has been acquired, so a deadlock does not look like a long request. The methods must be safe for
// concurrent use.
type Busy interface {
	Begin()
	End()
}

// Auditor is told of the audited commands that scripts call. Only the node that proposed a script
// tells its Auditor, so a replica or a replay does not repeat an event. The methods are called on
// the FSM goroutine and must return quickly.
type Auditor interface {
	// Called receives a call for which Spec.Audited is true. It runs under the store lock and must
	// not retain c.
	Called(c *command.Call, reply resp.Value)
	// Finished follows the calls of each request that has any. client is the batch's Client.
	Finished(client []byte, rolledBack bool)
}

type neverBusy struct{}

func (neverBusy) Begin() {}
func (neverBusy) End()   {}

// Config configures an FSM. Store, Lookup, Clock and Log are required.
type Config struct {
	Store  *store.Store
	Lookup func(name string) *command.Spec // finds a command by canonical name, or returns nil
	Clock  clock.Clock
	Log    *slog.Logger
	Sink   Sink
	Watch  []Watcher
	// OnSettings, if set, is called whenever the replicated settings may have changed. It runs on
	// the FSM goroutine, in log order with the keyspace events.
	OnSettings func(s store.Settings)
	Waits      Waits // may be nil
	// Called, if set, receives each command that a local client's script runs, and the command's
	// cost. It runs on the FSM goroutine under the store lock and must return quickly. reader is
	// the connection ID if the client caches what the script reads, and 0 otherwise.
	Called func(reader int64, c *command.Call, reply resp.Value, work int64)
	// Denied is called for each ACL denial inside a script that this node proposed. Like
	// Config.Called, it runs under the store lock. origin is the connection ID, or 0 if another
	// node forwarded the script.
	Denied  func(origin int64, c *command.Call, why acl.Denial, object []byte)
	Auditor Auditor // may be nil
	// Fatal is called once, on the FSM goroutine, if the FSM halts. The node must then stop.
	Fatal func(err error)
	// Restoring is called after a snapshot has been verified and before it replaces the state.
	Restoring func()
	// ClusterID, if set, returns the cluster ID that snapshots must have. If it returns "", any ID
	// is accepted.
	ClusterID func() string
	// Clocks returns recent samples of the voters' wall clocks and must be safe for concurrent use.
	// If it is nil, this node is the only voter.
	Clocks      func() Clocks
	Checkpoints Checkpoints
	Guard       Guard // may be nil
	Busy        Busy  // may be nil
	// Trace, if set, is called after each unit, without any lock held.
	Trace func(s *Step)
}

// FSM is the state machine. Raft calls Apply, Snapshot and Restore on one goroutine. All other
// methods are safe for concurrent use.
type FSM struct {
	cfg       Config
	proposals *proposalTable
	time      *clusterClock
	applied   watermark
	applying  atomic.Uint64 // index of the entry being applied, or of the last one applied
	restored  atomic.Uint64 // index of the last snapshot restored; set before applied advances
	level     atomic.Uint64 // the cluster's apply level
	stats     fsmStats
	meter     loadMeter

	reads struct{ expensive, frozen sync.Mutex } // serialize reads; see View and ViewFrozen

	// The remaining fields are owned by Raft's FSM goroutine.
	decoder   *entryDecoder
	applier   *applier
	timestamp int64  // highest timestamp applied; equals the store's
	term      uint64 // term of the last applied entry
	halted    error  // if set, no further entries are applied

	// onDenied caches the method value f.denied. It is nil if Config.Denied is nil.
	onDenied func(c *command.Call, why acl.Denial, object []byte)

	// cur describes the entry being applied.
	cur struct {
		origin   int64 // connection that sent the current request
		reader   int64 // same as origin if the client caches its reads, otherwise 0
		panicked bool  // a command in the entry panicked
		proposed bool  // this process proposed the current request
		audited  bool  // Config.Auditor has received a call of the current request
	}
}

var _ raft.FSM = (*FSM)(nil)

// New returns an FSM for cfg.Store, which need not be empty.
func New(cfg Config) *FSM {
	if cfg.Guard == nil {
		cfg.Guard = noGuard{}
	}
	if cfg.Busy == nil {
		cfg.Busy = neverBusy{}
	}
	f := &FSM{
		cfg:       cfg,
		proposals: &proposalTable{open: map[proposalID]*proposal{}},
		time:      newClusterClock(cfg.Clock),
		decoder:   newEntryDecoder(cfg.Lookup),
	}
	f.startPhase(0)
	f.applier = newApplier(cfg.Store, cfg.Lookup, &f.stats, f.panicked)
	f.applier.busy.Busy = cfg.Busy
	if cfg.Called != nil || cfg.Auditor != nil {
		f.applier.onCall = f.called
	}
	if cfg.Denied != nil {
		f.onDenied = f.denied
	}
	sys := f.system()
	f.level.Store(levelOf(&sys))
	if sys.Timestamp > 0 {
		f.timestamp = sys.Timestamp
		f.time.applied(sys.Timestamp)
	}
	f.reportSettings(&sys)
	return f
}

func (f *FSM) reportSettings(sys *store.System) {
	if f.cfg.OnSettings != nil {
		f.cfg.OnSettings(sys.Settings)
	}
}

func levelOf(sys *store.System) uint64 { return uint64(max(sys.Level, firstLevel)) }

// Level returns the cluster's apply level as of the last applied entry.
func (f *FSM) Level() int { return int(f.level.Load()) }

// Apply applies one log entry and completes the local requests that are waiting for it. It returns
// nil, or the error that halted the FSM.
func (f *FSM) Apply(l *raft.Log) any {
	if f.halted != nil {
		return f.halted
	}
	data, err := f.cfg.Guard.Admit(l)
	if err != nil {
		f.halted = err // the node is stopping
		return err
	}
	head, units, err := f.decoder.decode(data)
	if err != nil {
		return f.halt(fmt.Errorf("log entry %d: %w", l.Index, err))
	}
	p := f.proposals.claim(head.proposal)
	if p != nil {
		f.proposals.claimed(p)
	}
	f.timestamp = max(f.timestamp, head.timestamp)
	f.time.applied(f.timestamp) // first, so that View is never behind ViewCommitted
	f.applying.Store(l.Index)
	f.stats.entries.Add(1)

	u := Update{Index: l.Index, Term: l.Term}
	f.applier.begin(&head)
	f.run(&head, units, p, &u)
	f.applier.end()
	f.decoder.release()
	f.stats.work.Add(uint64(f.applier.work))

	f.checkpoint(f.applied.index.Load(), l.Index)
	f.publish(p, &u)
	return nil
}

func (f *FSM) halt(err error) error {
	f.halted = err
	f.cfg.Log.Error("state machine stopped", "err", err)
	if f.cfg.Fatal != nil {
		f.cfg.Fatal(err)
	}
	return err
}

// run applies the units of one entry until its work budget is exhausted. If this process proposed
// the entry, run also completes each request as it is applied and executes the inline reads.
func (f *FSM) run(h *entryHeader, units []unit, p *proposal, u *Update) {
	if len(units) == 0 { // an empty entry still advances cluster time
		f.cfg.Store.Update(f.timestamp, h.seed, func(*store.Tx) {})
	}
	next := 0
	step := func(local *command.Exec) resp.Value {
		if next%prefetchUnits == 0 {
			f.applier.prefetch(units[next:min(next+prefetchUnits, len(units))], f.timestamp)
		}
		if local != nil {
			units[next].local = local
		}
		f.cfg.Guard.Executing(next)
		reply := f.tracedStep(&units[next], h.seed+uint64(next), u)
		f.cfg.Guard.Executed()
		next++
		return reply
	}
	if p != nil {
		for next < min(p.opUnits, len(units)) {
			step(nil)
		}
		f.applier.laps.Begin()
		for i := range p.parts {
			f.deliver(p, &p.parts[i], step)
		}
	}
	// Only the proposing node knows opUnits, so other nodes use the unit kind to decide which units
	// can be deferred.
	for next < len(units) && (!f.applier.exhausted() || !units[next].isRequest()) {
		step(nil)
	}
}

// deliver applies and completes the requests of one part. If the entry's work budget runs out, it
// truncates the part to the requests that were applied.
func (f *FSM) deliver(p *proposal, t *part, step func(local *command.Exec) resp.Value) {
	f.cur.origin, f.applier.onDenied = t.batch.Origin, f.onDenied
	f.cur.proposed = true
	for i := t.from; i < t.to; i++ {
		if f.applier.exhausted() {
			t.to, t.truncated = i, true
			break
		}
		r := &t.batch.Requests[i]
		if f.cur.reader = 0; r.Tracked {
			f.cur.reader = f.cur.origin
		}
		if r.Exec == nil && r.Spec.Do.Route == command.RouteRead {
			reply, sawExpired := f.applier.readInline(&r.Call, f.timestamp)
			p.sawExpired = p.sawExpired || sawExpired
			t.hold(reply)
			t.batch.Complete(i, command.Replied, reply)
		} else {
			before := f.applier.work
			reply, outcome := step(r.Exec), command.Replied
			r.Duration = f.applier.laps.End(f.applier.work - before)
			f.finishAudit(t.batch)
			t.hold(reply)
			if f.applier.exhausted() {
				p.expensive = kindOf(r)
			}
			if reply.Kind() == resp.KindNone {
				outcome = command.Waiting
			}
			t.batch.Complete(i, outcome, reply)
		}
	}
	f.cur.origin, f.applier.onDenied = 0, nil
	f.cur.proposed = false
}

func (f *FSM) step(x *unit, seed uint64, u *Update) resp.Value {
	if x.skipped {
		// A skipped unit still advances cluster time.
		f.cfg.Store.Update(f.timestamp, seed, func(*store.Tx) {})
		return resp.Err(resp.ErrSkipped)
	}
	switch x.kind {
	case unitEstablish:
		u.Establishing, u.SystemChanged = true, true
		u.Master = x.establish.node
	case unitMember, unitSettings, unitLevel, unitHealth:
		u.SystemChanged = true
	case unitCommand, unitWait, unitEndWaits, unitExec, unitTick, unitEviction, unitMaintenance:
	}
	reply, events := f.applier.applyUnit(x, f.timestamp, seed)
	if x.kind == unitCommand && x.cmd.Configures() {
		sys := f.system()
		f.reportSettings(&sys)
		u.SystemChanged = true
	}
	if !x.isRequest() {
		f.applier.budget = f.applier.work + maxEntryWork
	}
	f.report(f.cur.origin, events)
	switch waiting := f.cfg.Store.WaiterCount() > 0; {
	// Writes are disabled, so the waiters would never be served.
	case waiting && !f.cfg.Store.Primacy().Writable():
		f.cfg.Store.Update(f.timestamp, seed, func(tx *store.Tx) { f.applier.endWaits(tx, store.WaitID{}) })
	case waiting:
		f.report(0, f.applier.serve(events, f.timestamp, seed))
	}
	f.endWaits()
	switch x.kind {
	case unitEstablish:
		f.resize()
		fallthrough // the first establishing entry carries the cluster's settings
	case unitSettings:
		sys := f.system()
		f.reportSettings(&sys)
	case unitLevel:
		f.level.Store(uint64(f.applier.level))
	case unitCommand, unitWait, unitEndWaits, unitExec, unitTick, unitEviction, unitMaintenance, unitMember, unitHealth:
	}
	return reply
}

// report counts events and notifies the watchers. origin is the local connection's ID, or 0.
func (f *FSM) report(origin int64, events []store.Event) {
	if len(events) == 0 {
		return
	}
	for i := range events {
		switch events[i].Class {
		case store.ClassExpired:
			f.stats.expired.Add(1)
		case store.ClassHash:
			f.stats.expiredFields.Add(events[i].Number)
		case store.ClassEvicted:
			f.stats.evicted.Add(1)
		default:
		}
	}
	for _, w := range f.cfg.Watch {
		if w.Watching() {
			w.Changed(origin, events)
		}
	}
}

// resize adopts the cluster's database count if this node was started with a different one. The
// store is still empty when that happens.
func (f *FSM) resize() {
	sys := f.system()
	if n := sys.Settings.Databases; n > 0 && n != f.databases() {
		built := store.New(n)
		built.LoadSystem(sys)
		f.cfg.Store.Replace(built)
	}
}

// publish announces an applied entry in this order: first to the Proposer's gate, then to the Sink,
// then to WaitApplied callers, and finally to the Proposer. The order makes the Sink's changes
// visible to anyone waiting for the entry.
func (f *FSM) publish(p *proposal, u *Update) {
	if u.Establishing && p != nil {
		f.time.established()
		f.proposals.opened(p, u.Term)
	}
	f.term = u.Term
	if f.cfg.Sink != nil {
		f.cfg.Sink.Applied(*u)
	}
	f.applied.advance(u.Index)
	if p != nil {
		f.proposals.applied(p)
	}
}

// called passes a script's command to Config.Auditor, and to Config.Called if the client is local.
// It recovers from panics, because rolling back the script on this node alone would make the
// replicas diverge.
func (f *FSM) called(c *command.Call, reply resp.Value, work int64) {
	if !f.cur.proposed {
		return
	}
	defer f.recoverAccounting()

	if f.cfg.Auditor != nil && c.Spec != nil && c.Spec.Audited() {
		f.cur.audited = true
		f.cfg.Auditor.Called(c, reply)
	}
	if f.cfg.Called != nil && f.cur.origin != 0 {
		f.cfg.Called(f.cur.reader, c, reply, work)
	}
}

// finishAudit must be called after each request of b that was applied.
func (f *FSM) finishAudit(b *command.Batch) {
	if f.cur.audited {
		f.cur.audited = false
		f.cfg.Auditor.Finished(b.Client, f.applier.rolledBack)
	}
}

// denied reports an ACL denial inside a script. It recovers from panics, as FSM.called does.
func (f *FSM) denied(c *command.Call, why acl.Denial, object []byte) {
	defer f.recoverAccounting()
	f.cfg.Denied(f.cur.origin, c, why, object)
}

// recoverAccounting recovers from a panic in an observer of scripts. It must be deferred.
func (f *FSM) recoverAccounting() {
	if recover() != nil {
		f.stats.panics.Add(1)
		f.cfg.Log.Error("panic while recording statistics for a command called by a script", "location", crash.Location())
	}
}

// panicked counts and logs a panic in a command. The command's arguments are not logged.
func (f *FSM) panicked(c *command.Call) {
	f.stats.panics.Add(1)
	f.cur.panicked = true
	f.cfg.Log.Error("command panicked and was rolled back", "cmd", c.Spec.FullName(), "location", crash.Location(), "index", f.applying.Load())
}

// Applied returns the index of the last applied entry, ignoring Raft's internal entries.
func (f *FSM) Applied() uint64 { return f.applied.index.Load() }

// RepliedIndex returns an index that covers every reply this node has sent. The index may be ahead
// of Applied, because requests complete while their entry is still being applied.
func (f *FSM) RepliedIndex() uint64 { return max(f.applying.Load(), f.applied.index.Load()) }

// WaitApplied blocks until the entry at index has been applied or ctx is done.
func (f *FSM) WaitApplied(ctx context.Context, index uint64) error { return f.applied.wait(ctx, index) }

// Now returns the cluster time in ms that reads currently use. It never decreases.
func (f *FSM) Now() int64 { return f.time.now() }

// View runs fn with a reader for database db at the current cluster time and returns the expired
// keys that fn encountered; see store.Store.View.
//
// Any number of cheap reads run concurrently, but expensive ones run one at a time, which bounds
// their memory and how long a write waits for them. The cost of a read is not known in advance, so
// fn first runs with a small budget and is rerun as an expensive read if it exceeds that.
func (f *FSM) View(db int, fn func(r *store.Reader)) []store.ExpiredKey {
	return f.view(f.time.now, db, fn)
}

// ViewCommitted is like View, but reads at the timestamp of the last applied entry. No future
// master can use an earlier time, so the keys that appear expired stay expired. The timestamp is
// recent only if the caller has just committed an entry, for example with Proposer.Expire.
func (f *FSM) ViewCommitted(db int, fn func(r *store.Reader)) {
	f.view(func() int64 { return store.CommittedTime }, db, fn)
}

func (f *FSM) view(now func() int64, db int, fn func(r *store.Reader)) []store.ExpiredKey {
	if expired, ok := f.cfg.Store.TryView(now(), db, fn); ok {
		return expired
	}
	f.reads.expensive.Lock()
	defer f.reads.expensive.Unlock()
	return f.cfg.Store.View(now(), db, func(r *store.Reader) {
		f.cfg.Busy.Begin()
		defer f.cfg.Busy.End()
		fn(r)
	})
}

// ViewFrozen calls fn with a view returned by Freeze. Calls are serialized, because each may build
// a reply that lists the whole database.
func (f *FSM) ViewFrozen(fn func(view *store.Frozen)) {
	f.reads.frozen.Lock()
	defer f.reads.frozen.Unlock()
	view := f.Freeze()
	defer view.Release()
	fn(view)
}

// Freeze returns a frozen view of the current state, which the caller must release. On a replica,
// the view uses the current cluster time, like View, so it never lists a key that a read has
// reported as expired. On the master, it uses the last applied timestamp, because no future master
// can use an earlier time. Keys that have expired since that timestamp are still listed until their
// removal is committed.
func (f *FSM) Freeze() *store.Frozen {
	view := f.cfg.Store.Freeze()
	if f.time.leading.Load() {
		return view
	}
	return view.AdvanceTo(f.time.now())
}

// Digest returns a checksum of the state. Nodes that applied the same entries have equal digests.
func (f *FSM) Digest() uint64 { return f.cfg.Store.Digest() }

func (f *FSM) system() (sys store.System) {
	f.cfg.Store.View(0, 0, func(r *store.Reader) { sys = r.System() })
	return sys
}

func (f *FSM) databases() (n int) {
	f.cfg.Store.View(0, 0, func(r *store.Reader) { n = r.Databases() })
	return n
}

// SkipsRenewals reports whether any session policy has TOUCHAFTER, without which
// command.Call.SkipRenewal never succeeds. It is lock-free.
func (f *FSM) SkipsRenewals() bool { return f.cfg.Store.Policies().SkipRenewals() }

// CountSkippedRenewals records that n commands were answered by command.Call.SkipRenewal.
func (f *FSM) CountSkippedRenewals(n int) { f.stats.skippedRenewals.Add(uint64(n)) }

// Stats holds counters since startup, for INFO and metrics.
type Stats struct {
	Entries       uint64 // entries applied
	Commands      uint64 // commands applied, including those in transactions
	Reads         uint64 // inline reads
	Expired       uint64 // keys expired
	ExpiredFields uint64 // hash fields expired
	Evicted       uint64 // keys evicted
	Panics        uint64 // recovered panics in commands
	Steps         uint64 // times cluster time was stepped to match the majority's wall clocks
	Work          uint64 // work units spent applying entries; a million take about 1 ms

	// SkippedRenewals counts the renewals that this node answered without a log entry. Those that
	// apply skips are not included, because they have already cost a write.
	SkippedRenewals uint64
}

// Stats returns the FSM's counters. They include every request that has completed, so a client sees
// its own commands in INFO. The exception is Work, which is updated at the end of each entry.
func (f *FSM) Stats() Stats {
	_, steps := f.time.stats()
	return Stats{
		Steps:         steps,
		Entries:       f.stats.entries.Load(),
		Commands:      f.stats.commands.Load(),
		Reads:         f.stats.reads.Load(),
		Expired:       f.stats.expired.Load(),
		ExpiredFields: f.stats.expiredFields.Load(),
		Evicted:       f.stats.evicted.Load(),
		Panics:        f.stats.panics.Load(),
		Work:          f.stats.work.Load(),

		SkippedRenewals: f.stats.skippedRenewals.Load(),
	}
}

// fsmStats holds the counters behind Stats.
type fsmStats struct{ entries, commands, reads, expired, expiredFields, evicted, panics, work, skippedRenewals atomic.Uint64 }

// watermark is an applied index that can be waited on. It is safe for concurrent use.
type watermark struct {
	index atomic.Uint64
	mu    sync.Mutex
	waits map[*indexWaiter]struct{} // guarded by mu
}

type indexWaiter struct {
	index uint64
	done  chan struct{}
}

func (m *watermark) advance(index uint64) {
	m.mu.Lock()
	m.index.Store(index)
	for w := range m.waits {
		if w.index <= index {
			close(w.done)
			delete(m.waits, w)
		}
	}
	m.mu.Unlock()
}

func (m *watermark) wait(ctx context.Context, index uint64) error {
	if m.index.Load() >= index {
		return nil
	}
	w := &indexWaiter{index: index, done: make(chan struct{})}
	m.mu.Lock()
	if m.index.Load() >= index {
		m.mu.Unlock()
		return nil
	}
	if m.waits == nil {
		m.waits = map[*indexWaiter]struct{}{}
	}
	m.waits[w] = struct{}{}
	m.mu.Unlock()
	if wake.Wait(ctx, w.done) {
		return nil
	}
	m.mu.Lock()
	delete(m.waits, w)
	m.mu.Unlock()
	return ctx.Err()
}
