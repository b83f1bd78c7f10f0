package raftfsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/slotmap"
)

// applier applies the units of an entry to the store. It is owned by the FSM goroutine.
type applier struct {
	store   *store.Store
	lookup  func(name string) *command.Spec
	onPanic func(c *command.Call)
	// onCall is called for each command that a script runs.
	onCall func(c *command.Call, reply resp.Value, work int64)
	// onDenied is set only while this node applies requests that it proposed itself.
	onDenied func(c *command.Call, why acl.Denial, object []byte)

	level  int   // apply level of the current entry
	work   int64 // work used by the current entry so far
	budget int64 // value of work at which the current operation, or the requests, must end
	entry  entryLimits
	stats  *fsmStats
	ended  []endedWait  // waiters released by the current unit; reused
	laps   latency.Laps // measures command latency for entries that this node proposed

	rolledBack bool // the last unit was undone

	tracker *changeTracker // nil except in a Replay
	busy    struct {
		Busy
		begun bool // for the current entry
	}

	// cb holds the store callbacks, their arguments and their result. The callbacks are created
	// once so that executing a command does not allocate a closure.
	cb struct {
		update   func(tx *store.Tx)    // applies cb.unit
		view     func(r *store.Reader) // runs cb.read
		prefetch func(r *store.Reader) // prefetches cb.keys
		unit     *unit                 // argument of update
		read     *command.Call         // argument of view
		keys     [][]byte              // argument of prefetch; reused
		reply    resp.Value            // result of update or view
	}
}

// entryLimits is the state of the current entry's limits other than its work budget.
type entryLimits struct {
	memory     store.MemoryBudget
	reserved   int64 // see maxEntryReserved
	tookString bool  // a unit has taken a large string; see applier.charge
}

func newApplier(st *store.Store, lookup func(name string) *command.Spec, stats *fsmStats, onPanic func(c *command.Call)) *applier {
	a := &applier{store: st, lookup: lookup, stats: stats, onPanic: onPanic, onCall: func(*command.Call, resp.Value, int64) {}}
	a.cb.update = func(tx *store.Tx) {
		if !a.busy.begun {
			a.busy.begun = true
			a.busy.Begin()
		}
		if a.tracker != nil {
			a.tracker.amendments = nil
		}
		tx.SetMemoryBudget(a.entry.memory)
		a.cb.reply = a.runUnit(tx, a.cb.unit)
		a.rolledBack = tx.Err() != nil
		a.charge(tx, a.cb.unit)
	}
	a.cb.view = func(r *store.Reader) { a.cb.reply = a.cb.read.Read(r, a) }
	a.cb.prefetch = func(r *store.Reader) { r.Prefetch(a.cb.keys) }
	return a
}

var _ command.Observer = (*applier)(nil)

// Panicked is called when a command panics.
func (a *applier) Panicked(c *command.Call) { a.onPanic(c) }

// Ran records the latency of a command in a local client's transaction.
func (a *applier) Ran(x *command.Exec, i int, work int64) { x.SetDuration(i, a.laps.End(work)) }

// Called is called after each command that a script runs.
func (a *applier) Called(c *command.Call, reply resp.Value, work int64) {
	a.onCall(c, reply, work)
}

// Applied is called after each command that may have modified the store.
func (a *applier) Applied(c *command.Call, events []store.Event) {
	if a.tracker != nil {
		a.tracker.applied(c, events)
	}
}

// Denied is called when a script calls a command that its user may not run.
func (a *applier) Denied(c *command.Call, why acl.Denial, object []byte) {
	if a.onDenied != nil {
		a.onDenied(c, why, object)
	}
}

// maxEntryWork is an entry's work budget, enough for about 16,000 keys or one large value. Once it
// is spent, the entry's remaining requests are deferred. This rarely happens. Each of the node's
// own operations has a separate budget of the same size, so they cannot starve the requests.
const maxEntryWork = 16 << 20

// maxEntryReserved is an entry's budget for store.Tx.Reserved. It bounds the time that an entry
// takes even if every command has to copy the string that it edits.
const maxEntryReserved = 64 * maxEntryWork

// begin resets the applier for a new entry, whose level must not exceed Level.
func (a *applier) begin(h *entryHeader) {
	a.level, a.work, a.budget, a.entry = int(h.level), 0, maxEntryWork, entryLimits{memory: h.memory}
}

// charge adds the work of a unit to the entry's. Editing a string copies it only if it is shared,
// which is rare unless the entry also reads the string. In that case the replies retain every
// version, so the copies count as ordinary work.
func (a *applier) charge(tx *store.Tx, u *unit) {
	a.work += tx.Work()
	if a.entry.tookString = a.entry.tookString || tx.TookString(); a.entry.tookString || u.afterRead {
		a.work += tx.Reserved()
	} else {
		a.entry.reserved += tx.Reserved()
	}
}

// end must be called after an entry's last unit.
func (a *applier) end() {
	if a.busy.begun {
		a.busy.begun = false
		a.busy.End()
	}
}

// exhausted reports whether the entry has used up its work budget. The result is the same on all
// nodes. The master puts the remaining requests into a later entry.
func (a *applier) exhausted() bool { return a.work > a.budget || a.entry.reserved > maxEntryReserved }

// Keys are prefetched for a group of prefetchUnits units at a time. Groups with fewer than
// minPrefetchKeys keys are skipped.
const (
	prefetchUnits   = 64
	minPrefetchKeys = 4
)

// prefetch warms the CPU cache with each command's first key. It skips commands that use a
// different database than the first unit.
func (a *applier) prefetch(units []unit, timestamp int64) {
	a.cb.keys = a.cb.keys[:0]
	for i := range units {
		u := &units[i]
		if u.kind != unitCommand || u.skipped || u.cmd.DB != units[0].cmd.DB {
			continue
		}
		if key := u.cmd.Spec.FirstKey(u.cmd.Args); key != nil {
			a.cb.keys = append(a.cb.keys, key)
		}
	}
	if len(a.cb.keys) >= minPrefetchKeys {
		a.store.View(timestamp, units[0].cmd.DB, a.cb.prefetch)
	}
	clear(a.cb.keys)
}

// removalsPerLock is how many keys a tick or eviction removes before it releases the store lock. It
// is small because the first write to a shard after a freeze copies the whole shard. The value
// affects the operation count, so changing it requires a new apply level.
const removalsPerLock = 16

// applyUnit applies one unit at timestamp (ms) and returns its reply and events. Ticks and
// evictions release the store lock between chunks, because their removals are independent.
func (a *applier) applyUnit(u *unit, timestamp int64, seed uint64) (resp.Value, []store.Event) {
	if u.kind != unitTick && u.kind != unitEviction || len(u.expired)+len(u.evicted) <= removalsPerLock {
		return a.applyAtomically(u, timestamp, seed)
	}
	var events []store.Event
	chunk := unit{kind: u.kind, unitPayload: &unitPayload{}}
	apply := func() {
		_, more := a.applyAtomically(&chunk, timestamp, seed)
		events = append(events, more...)
	}
	for chunk.expired = range slices.Chunk(u.expired, removalsPerLock) {
		apply()
	}
	for chunk.evicted = range slices.Chunk(u.evicted, removalsPerLock) {
		apply()
	}
	return resp.None, events
}

func (a *applier) applyAtomically(u *unit, timestamp int64, seed uint64) (resp.Value, []store.Event) {
	a.cb.unit = u
	events := a.store.Update(timestamp, seed, a.cb.update)
	a.cb.unit = nil
	return a.takeReply(), events
}

// readInline executes an inline read at its position among the entry's units. It runs only on this
// node, so it must not modify the store. Keys that have expired as of timestamp are hidden even if
// their removal is still pending, and sawExpired reports whether there were any. Hiding them is
// safe because the timestamp is committed and no node serves reads at an earlier cluster time.
func (a *applier) readInline(c *command.Call, timestamp int64) (reply resp.Value, sawExpired bool) {
	a.stats.reads.Add(1)
	a.cb.read = c
	expired := a.store.View(timestamp, c.DB, a.cb.view)
	a.cb.read = nil
	return a.takeReply(), len(expired) > 0
}

func (a *applier) takeReply() resp.Value {
	reply := a.cb.reply
	a.cb.reply = resp.None
	return reply
}

func (a *applier) runUnit(tx *store.Tx, u *unit) resp.Value {
	switch u.kind {
	case unitCommand:
		a.stats.commands.Add(1)
		return a.write(tx, &u.cmd)
	case unitWait:
		a.stats.commands.Add(1)
		return a.wait(tx, u)
	case unitEndWaits:
		a.endWaits(tx, u.wait)
	case unitExec:
		return a.exec(tx, u.unitPayload)
	case unitTick:
		a.tick(tx, u.expired)
	case unitEviction:
		a.evict(tx, u.evicted)
	case unitMaintenance:
		a.maintain(tx)
	case unitEstablish:
		a.establish(tx, u.establish)
	case unitMember:
		a.member(tx, u.member)
	case unitSettings:
		a.settings(tx, u.settings)
	case unitLevel:
		tx.Begin(0)
		tx.RaiseLevel(a.level)
	case unitHealth:
		tx.Begin(0)
		tx.ChangeSystem(func(s *store.System) { s.Health = u.health })
	}
	return resp.None
}

func (a *applier) write(tx *store.Tx, c *command.Call) resp.Value {
	return a.finish(tx, c, c.Write(tx, a))
}

// finish is called after each command that a client sent, and returns its reply.
func (a *applier) finish(tx *store.Tx, c *command.Call, reply resp.Value) resp.Value {
	if a.tracker != nil {
		a.tracker.finished(tx, c, reply)
	}
	crashFault(c)
	return reply
}

// exec runs a transaction, unless a watched key has changed or expired. As in Redis, an error such
// as WRONGTYPE does not stop the other commands, but exceeding a limit rolls back all of them.
//
// Every node runs the reads too. They count toward the limits, so the writes never take effect
// without the client receiving what it read.
func (a *applier) exec(tx *store.Tx, x *unitPayload) resp.Value {
	if err := command.CheckQueueServed(tx.SlotMap(), x.queue); err != nil {
		return resp.Err(err)
	}
	for i := range x.watch {
		w := &x.watch[i]
		if w.DB >= tx.Databases() {
			return resp.NullArray
		}
		tx.Begin(w.DB)
		tx.Spend(store.LookupWork)
		tx.Peek(w.Key) // removes the key if it has expired, which changes its version
		if !tx.Unchanged(w.Key, w.Version) {
			return resp.NullArray
		}
	}
	for i := range x.queue {
		if err := x.queue[i].AdmitQueued(&tx.Reader); err != nil {
			return resp.Err(resp.ExecAborted(err))
		}
	}
	a.stats.commands.Add(uint64(len(x.queue)))
	tx.Begin(0)
	replies := make([]resp.Value, len(x.queue))
	for i := range x.queue {
		c, before := &x.queue[i], tx.Work()
		c.NoTouch = x.local != nil && x.local.Queue[i].NoTouch
		replies[i] = a.finish(tx, c, c.WriteQueued(tx, a))
		if err := tx.Err(); err != nil {
			return resp.Err(resp.ExecAborted(err))
		}
		if x.local != nil {
			a.Ran(x.local, i, tx.Work()-before)
		}
	}
	return resp.Array(replies...)
}

func (a *applier) tick(tx *store.Tx, keys []store.ExpiredKey) {
	tx.Begin(0)
	for i := range keys {
		if keys[i].DB < tx.Databases() && a.mayRemove(tx) {
			tx.Expire(keys[i])
		}
	}
}

// mayRemove reports whether a tick or eviction has work left for another key. The master proposes
// the remaining keys again.
func (a *applier) mayRemove(tx *store.Tx) bool { return a.work+tx.Work() <= a.budget && tx.Left() >= 0 }

func (a *applier) evict(tx *store.Tx, keys []store.EvictedKey) {
	tx.Begin(0)
	for i := range keys {
		if keys[i].DB < tx.Databases() && a.mayRemove(tx) {
			tx.Evict(keys[i])
		}
	}
	if a.tracker != nil {
		a.tracker.evicted(tx.Events())
	}
}

func (a *applier) maintain(tx *store.Tx) {
	tx.Begin(0)
	tx.MaintainSessions()
	tx.Sweep()
	if a.tracker != nil {
		a.tracker.maintained(tx.Events())
	}
}

// establish releases the previous master's waiters and initializes a new cluster's system state.
// It also changes the primacy state and the slot map where necessary, so that no client is served
// before that.
func (a *applier) establish(tx *store.Tx, e establishment) {
	tx.Begin(0)
	a.endWaits(tx, store.WaitID{})
	if e.restarted {
		stepPrimacy(tx, primacy.Restarted{})
	}
	if tx.System().Incarnation != e.incarnation { // the cluster is new, restored or recovered
		tx.ChangeSystem(func(s *store.System) { s.Incarnation = e.incarnation })
		if m := tx.SlotMap(); m != nil || e.sharded {
			tx.SetSlotMap(cmp.Or(m.Suspend(), new(slotmap.State)))
		}
	}
	if tx.System().ClusterID != "" {
		return
	}
	if e.standby {
		stepPrimacy(tx, primacy.Created{})
	}
	tx.ChangeSystem(func(s *store.System) {
		s.ClusterID = e.clusterID
		s.HashSeed = e.hashSeed
		s.Settings = e.settings
	})
}

// stepPrimacy applies an event that is never rejected and has no actions.
func stepPrimacy(tx *store.Tx, e primacy.Event) {
	var prev primacy.State
	if s := tx.Primacy(); s != nil {
		prev = *s
	}
	if next, _, _ := primacy.Step(prev, e); next != prev {
		next.Version++
		tx.SetPrimacy(&next)
	}
}

func (a *applier) settings(tx *store.Tx, next store.Settings) {
	tx.Begin(0)
	tx.ChangeSystem(func(s *store.System) {
		next.Databases = s.Settings.Databases // fixed at bootstrap
		s.Settings = next
	})
}

func (a *applier) member(tx *store.Tx, m store.Member) {
	tx.Begin(0)
	tx.ChangeSystem(func(s *store.System) {
		members := map[string]store.Member{}
		maps.Copy(members, s.Members)
		members[m.ID] = m
		s.Members = members
	})
}
