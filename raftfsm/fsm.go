// Package raftfsm defines what a log entry means: the encoding of entries, the state machine that
// applies them to the store, the Proposer that makes them of client requests, the ticks that remove
// due keys, and the stream that carries a snapshot. It knows one method of raft (Applier) and
// nothing of sockets, clusters and files.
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
	"github.com/holdfast/holdfast/store"
)

// Update is what one log entry, or a restored snapshot, has changed.
type Update struct {
	Index, Term uint64
	// SystemChanged says that settings, members or their health may have changed.
	SystemChanged bool
	// Establishing says that this is the first entry of a master's term, and Master which node that
	// is.
	Establishing bool
	Master       string
	// Restored says that a snapshot has replaced the whole state.
	Restored bool
}

// Sink gets every applied entry in index order, on the FSM's goroutine and with no lock held. It
// must be quick.
type Sink interface {
	Applied(u Update)
}

// Watcher gets the changes of each unit.
type Watcher interface {
	// Watching reports whether anybody needs the changes. It is called after each unit that changed
	// something, under no lock, and must be one atomic load.
	Watching() bool
	// Changed gets the events of one unit, and then those of the calls that have waited for it, if
	// Watching says so: on the FSM's goroutine, in order,
	// after the store's lock was released and before the unit's request is answered. origin is that
	// of its batch, 0 if it came from elsewhere. events are valid during the call only.
	Changed(origin int64, events []store.Event)
}

// Waits are the calls that wait for the clients of nodes. Their endings come on the FSM's
// goroutine, after the events of the unit that has ended them.
type Waits interface {
	// Ended says how a call has ended that may be of a client of this node: Replied, or Refused if it
	// has taken nothing and never will.
	Ended(id store.WaitID, o command.Outcome, reply resp.Value)
	// Lost says that calls may have ended without a call of Ended.
	Lost()
}

// Config is what an FSM is built of. Store, Lookup, Clock and Log must be set.
type Config struct {
	Store  *store.Store
	Lookup func(name string) *command.Spec // by canonical name; nil if there is none
	Clock  clock.Clock
	Log    *slog.Logger
	Sink   Sink
	Watch  []Watcher
	// Settle is called with the replicated settings whenever they may have changed: on the FSM's
	// goroutine, between the changes before and behind them. It may be nil.
	Settle func(s store.Settings)
	Waits  Waits // may be nil
	// Called gets the commands that scripts of this node's clients have called, with what they have cost: on
	// the FSM's goroutine, under the store's lock. reader is the connection if its client keeps what the
	// script reads, otherwise 0. It must be quick, and may be nil.
	Called func(reader int64, c *command.Call, reply resp.Value, work int64)
	// Denied gets the ACL denials of scripts in the entries that this node proposed, under the same
	// conditions as Called. origin is the connection, or 0 if another node forwarded the script.
	Denied func(origin int64, c *command.Call, why acl.Denial, object []byte)
	// Fatal is called once, on the FSM's goroutine, with the reason why this node can apply no
	// further entry. The node must stop.
	Fatal func(err error)
	// Restoring is called before a restored snapshot replaces the state, once it is known to be
	// good.
	Restoring func()
	// ClusterID, if set and not empty, must be that of a snapshot to restore.
	ClusterID func() string
	// Clocks returns the recent wall clocks of the voters. If it is nil, this node is the only
	// voter. Safe for concurrent use.
	Clocks func() Clocks
	// Checkpoints are where the state is compared with that of other nodes.
	Checkpoints Checkpoints
	Guard       Guard // may be nil
}

// FSM is the state machine. Raft calls Apply, Snapshot and Restore on one goroutine. All other
// methods are safe for concurrent use.
type FSM struct {
	cfg     Config
	flights *flights
	time    *stamper
	mark    mark
	begun   atomic.Uint64 // the index of the entry that is being applied, or of the last one
	level   atomic.Uint64 // of the cluster
	stats   fsmStats

	expensiveRead, frozenRead sync.Mutex // see View and ViewFrozen

	// The rest belongs to raft's FSM goroutine.
	decoder *entryDecoder
	applier *applier
	stamp   int64  // largest applied, equal to the store's
	index   uint64 // of the entry being applied
	term    uint64 // of the last applied entry
	origin  int64  // of the request being carried out
	reader  int64  // the same if that request is Cached, otherwise 0
	suspect bool   // a command of the entry being applied has panicked
	due     bool   // a read beside the entry has met a key whose removal is not committed
	halted  error  // why no entry is applied any more

	onDenied func(c *command.Call, why acl.Denial, object []byte) // denied, bound once; or nil
}

var _ raft.FSM = (*FSM)(nil)

// New returns an FSM for the store, which may have a state already.
func New(cfg Config) *FSM {
	if cfg.Guard == nil {
		cfg.Guard = noGuard{}
	}
	f := &FSM{
		cfg:     cfg,
		flights: newFlights(),
		time:    newStamper(cfg.Clock),
		decoder: newEntryDecoder(cfg.Lookup),
	}
	f.applier = newApplier(cfg.Store, cfg.Lookup, f.panicked)
	if cfg.Called != nil {
		f.applier.onCall = f.called
	}
	if cfg.Denied != nil {
		f.onDenied = f.denied
	}
	sys := f.system()
	f.level.Store(levelOf(&sys))
	if sys.Stamp > 0 {
		f.stamp = sys.Stamp
		f.time.applied(sys.Stamp)
	}
	f.settle(&sys)
	return f
}

// settle reports the replicated settings.
func (f *FSM) settle(sys *store.System) {
	if f.cfg.Settle != nil {
		f.cfg.Settle(sys.Settings)
	}
}

// levelOf is the apply level of a cluster.
func levelOf(sys *store.System) uint64 { return uint64(max(sys.Level, firstLevel)) }

// Level is the apply level of the cluster, as far as this node has applied the log.
func (f *FSM) Level() int { return int(f.level.Load()) }

// Apply applies one log entry and answers the requests that wait for it on this node. Its result is
// nil, or the error that stopped the node.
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
	p := f.flights.claim(head.proposal)
	if p != nil {
		f.flights.claimed(p)
	}
	f.index, f.stamp = l.Index, max(f.stamp, head.stamp)
	f.begun.Store(l.Index)
	u := Update{Index: l.Index, Term: l.Term}
	f.applier.begin(head.level)
	f.run(&head, units, p, &u)
	f.decoder.release()
	f.checkpoint(f.mark.index.Load())
	f.time.applied(f.stamp)
	f.publish(p, &u)
	return nil
}

// halt stops the FSM for good.
func (f *FSM) halt(err error) error {
	f.halted = err
	f.cfg.Log.Error("state machine stopped", "err", err)
	if f.cfg.Fatal != nil {
		f.cfg.Fatal(err)
	}
	return err
}

// run applies the units of one entry, until they have cost too much for one. If this process has
// proposed the entry, the requests that wait for it are ended one by one, and the reads beside it
// run at their places.
func (f *FSM) run(h *entryHead, units []unit, p *proposal, u *Update) {
	if len(units) == 0 { // the stamp still counts
		f.cfg.Store.Update(f.stamp, h.seed, func(*store.Tx) {})
	}
	next := 0
	step := func(whole *command.Exec) resp.Value {
		if next%warmUnits == 0 {
			f.applier.warm(units[next:min(next+warmUnits, len(units))], f.stamp)
		}
		if whole != nil {
			units[next].whole = whole
		}
		f.cfg.Guard.Executing(next)
		reply := f.step(&units[next], h.seed+uint64(next), u)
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
	// Other nodes do not know opUnits. So they, too, leave out nothing but requests.
	for next < len(units) && (!f.applier.full() || !units[next].isRequest()) {
		step(nil)
	}
}

// deliver applies the requests of one part and ends each. If the entry has cost too much before,
// the part ends with what was applied.
func (f *FSM) deliver(p *proposal, t *part, step func(whole *command.Exec) resp.Value) {
	f.origin, f.applier.onDenied = t.batch.Origin, f.onDenied
	for i := t.from; i < t.to; i++ {
		if f.applier.full() {
			t.to, t.stopped = i, true
			break
		}
		r := &t.batch.Requests[i]
		if f.reader = 0; r.Cached {
			f.reader = f.origin
		}
		if r.Exec == nil && r.Spec.Do.Route == command.RouteRead {
			reply, due := f.applier.readBeside(&r.Call, f.stamp)
			f.due = f.due || due
			t.batch.End(i, command.Replied, reply)
		} else {
			before := f.applier.work
			reply, outcome := step(r.Exec), command.Replied
			r.Ran = f.applier.laps.End(f.applier.work - before)
			t.held += reply.Memory()
			if f.applier.full() {
				p.expensive = kindOf(r)
			}
			if reply.Kind() == resp.KindNone {
				outcome = command.Waiting
			}
			t.batch.End(i, outcome, reply)
		}
	}
	f.origin, f.applier.onDenied = 0, nil
}

// step applies one unit.
func (f *FSM) step(x *unit, seed uint64, u *Update) resp.Value {
	if x.skipped {
		f.cfg.Store.Update(f.stamp, seed, func(*store.Tx) {}) // the stamp still counts
		return resp.Err(resp.ErrSkipped)
	}
	switch x.kind {
	case unitEstablish:
		u.Establishing, u.SystemChanged = true, true
		u.Master = x.establish.node
	case unitMember, unitSettings, unitLevel, unitHealth:
		u.SystemChanged = true
	case unitCommand, unitWait, unitEndWaits, unitExec, unitTick, unitEviction:
	}
	reply, events := f.applier.applyUnit(x, f.stamp, seed)
	f.report(f.origin, events)
	switch waiting := f.cfg.Store.Waiting() > 0; {
	case waiting && command.Barred(f.cfg.Store.Import(), f.cfg.Store.Fence()) != nil: // nobody brings elements for them
		f.cfg.Store.Update(f.stamp, seed, func(tx *store.Tx) { f.applier.endWaits(tx, store.WaitID{}) })
	case waiting:
		f.report(0, f.applier.serve(events, f.stamp, seed))
	}
	f.endWaits()
	switch x.kind {
	case unitEstablish:
		f.resize()
		fallthrough // the first one brings the cluster's settings
	case unitSettings:
		sys := f.system()
		f.settle(&sys)
	case unitLevel:
		f.level.Store(uint64(f.applier.level))
	case unitCommand, unitWait, unitEndWaits, unitExec, unitTick, unitEviction, unitMember, unitHealth:
	}
	return reply
}

// report tells those who watch what has changed. origin is the connection of this node that did it,
// 0 for others.
func (f *FSM) report(origin int64, events []store.Event) {
	if len(events) == 0 {
		return
	}
	for i := range events {
		switch events[i].Class {
		case store.ClassExpired:
			f.applier.counts.expired++
		case store.ClassEvicted:
			f.applier.counts.evicted++
		default:
		}
	}
	for _, w := range f.cfg.Watch {
		if w.Watching() {
			w.Changed(origin, events)
		}
	}
}

// resize gives the store as many databases as the cluster has, if this node was started with
// another number. There are no keys yet when that is needed.
func (f *FSM) resize() {
	sys := f.system()
	if n := sys.Settings.Databases; n > 0 && n != f.databases() {
		built := store.New(n)
		built.LoadSystem(sys)
		f.cfg.Store.Replace(built)
	}
}

// publish announces the applied entry: to the Proposer's gate, to the Sink, to those that wait for the
// index, and to the Proposer, in this order. So what the Sink changes is in force when those who wait
// for the entry continue.
func (f *FSM) publish(p *proposal, u *Update) {
	f.account()
	if u.Establishing && p != nil {
		f.time.established()
		f.flights.opened(p, u.Term)
	}
	f.term = u.Term
	if f.cfg.Sink != nil {
		f.cfg.Sink.Applied(*u)
	}
	f.mark.reach(u.Index)
	if p != nil {
		p.due, f.due = f.due, false
		f.flights.applied(p)
	}
}

// account updates the counts.
func (f *FSM) account() {
	f.stats.entries.Add(1)
	f.stats.commands.Store(f.applier.counts.commands)
	f.stats.reads.Store(f.applier.counts.reads)
	f.stats.expired.Store(f.applier.counts.expired)
	f.stats.evicted.Store(f.applier.counts.evicted)
	f.stats.work.Add(uint64(f.applier.work))
}

// called passes on what a script has called, if its client is connected to this node. A panic there is a
// matter of this node: if it undid the script, the nodes would differ.
func (f *FSM) called(c *command.Call, reply resp.Value, work int64) {
	if f.origin == 0 {
		return
	}
	defer f.recoverAccounting(c)
	f.cfg.Called(f.reader, c, reply, work)
}

// denied passes on an ACL denial inside a script. As in called, a panic must not affect the script.
func (f *FSM) denied(c *command.Call, why acl.Denial, object []byte) {
	defer f.recoverAccounting(c)
	f.cfg.Denied(f.origin, c, why, object)
}

// recoverAccounting logs a panic in the accounting for a script's command. It must be deferred.
func (f *FSM) recoverAccounting(c *command.Call) {
	if recover() != nil {
		f.stats.panics.Add(1)
		f.cfg.Log.Error("accounting for a command of a script panicked", "cmd", c.Spec.FullName(), "place", crash.Place())
	}
}

// panicked counts and logs a panic in a command, without its arguments.
func (f *FSM) panicked(c *command.Call) {
	f.stats.panics.Add(1)
	f.suspect = true
	f.cfg.Log.Error("command panicked and was undone", "cmd", c.Spec.FullName(), "place", crash.Place(), "index", f.index)
}

// Applied is the index of the last applied log entry. Entries that never reach a state machine are
// not counted.
func (f *FSM) Applied() uint64 { return f.mark.index.Load() }

// Answered is an index that covers everything this node has answered. Requests end while their
// entry is applied, so it is that entry's index, or else Applied.
func (f *FSM) Answered() uint64 { return max(f.begun.Load(), f.mark.index.Load()) }

// WaitApplied returns nil once the entry with the index has been applied, or ctx's error.
func (f *FSM) WaitApplied(ctx context.Context, index uint64) error { return f.mark.wait(ctx, index) }

// Instant is the present cluster time in ms, the instant of reads. It never goes back.
func (f *FSM) Instant() int64 { return f.time.instant() }

// View runs fn with a handle for reading database db at the present instant, and returns the due
// keys that fn met: see store.Store.View.
//
// Any number of cheap reads run concurrently, but expensive ones run one at a time, which bounds
// their memory and how long a write waits for them. The cost of a read is not known in advance, so
// fn first runs with a small budget, and runs again in its turn if it exceeds that.
func (f *FSM) View(db int, fn func(r *store.Reader)) []store.ExpiredKey {
	if victims, ok := f.cfg.Store.TryView(f.time.instant(), db, fn); ok {
		return victims
	}
	f.expensiveRead.Lock()
	defer f.expensiveRead.Unlock()
	return f.cfg.Store.View(f.time.instant(), db, fn)
}

// ViewFrozen runs fn with a view from Freeze. Calls run one at a time, because each may build a
// reply that lists the whole database.
func (f *FSM) ViewFrozen(fn func(view *store.Frozen)) {
	f.frozenRead.Lock()
	defer f.frozenRead.Unlock()
	view := f.Freeze()
	defer view.Release()
	fn(view)
}

// Freeze returns a view of the present state, which the caller releases. Its instant is that of
// View, so that it lists no key that a read has hidden. On the master its instant is the last
// stamp: keys that are due then are due for every later master too, while later ones count only
// once their removal is committed.
func (f *FSM) Freeze() *store.Frozen {
	view := f.cfg.Store.Freeze()
	if f.time.leading.Load() {
		return view
	}
	return view.At(f.time.instant())
}

// Digest is the digest of the logical state. Nodes that applied the same entries have equal ones.
func (f *FSM) Digest() uint64 { return f.cfg.Store.Digest() }

func (f *FSM) system() (sys store.System) {
	f.cfg.Store.View(0, 0, func(r *store.Reader) { sys = r.System() })
	return sys
}

func (f *FSM) databases() (n int) {
	f.cfg.Store.View(0, 0, func(r *store.Reader) { n = r.Databases() })
	return n
}

// Stats are counts since the start, for INFO and metrics.
type Stats struct {
	Entries  uint64 // applied
	Commands uint64 // applied, transactions' commands included
	Reads    uint64 // that ran beside an entry
	Expired  uint64 // keys removed because their deadline had come
	Evicted  uint64 // keys removed because memory was short
	Panics   uint64 // in commands, contained
	Steps    uint64 // of cluster time to that of a majority of wall clocks
	Work     uint64 // that applying the entries took: a million is about a millisecond
}

// Stats returns the counts.
func (f *FSM) Stats() Stats {
	_, steps := f.time.figures()
	return Stats{
		Steps:    steps,
		Entries:  f.stats.entries.Load(),
		Commands: f.stats.commands.Load(),
		Reads:    f.stats.reads.Load(),
		Expired:  f.stats.expired.Load(),
		Evicted:  f.stats.evicted.Load(),
		Panics:   f.stats.panics.Load(),
		Work:     f.stats.work.Load(),
	}
}

// fsmStats are the counts for readers. They are updated once per entry.
type fsmStats struct{ entries, commands, reads, expired, evicted, panics, work atomic.Uint64 }

// mark is the applied index, with those that wait for it. Safe for concurrent use.
type mark struct {
	index atomic.Uint64
	mu    sync.Mutex
	waits map[*wait]struct{} // guarded by mu
}

type wait struct {
	index uint64
	done  chan struct{}
}

// reach moves the mark and wakes those that waited for it.
func (m *mark) reach(index uint64) {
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

func (m *mark) wait(ctx context.Context, index uint64) error {
	if m.index.Load() >= index {
		return nil
	}
	w := &wait{index: index, done: make(chan struct{})}
	m.mu.Lock()
	if m.index.Load() >= index {
		m.mu.Unlock()
		return nil
	}
	if m.waits == nil {
		m.waits = map[*wait]struct{}{}
	}
	m.waits[w] = struct{}{}
	m.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
		m.mu.Lock()
		delete(m.waits, w)
		m.mu.Unlock()
		return ctx.Err()
	}
}
