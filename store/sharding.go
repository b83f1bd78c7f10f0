package store

import (
	"cmp"
	"slices"

	"github.com/holdfast/holdfast/store/session"
	"github.com/holdfast/holdfast/store/slotmap"
)

// A shard stores the keys of a migration in database 0, like any others. While the slot map says
// that their slot is not served, the keys are hidden: clients cannot see them, and they do not
// expire, get evicted or cause events. Releasing or adopting slots therefore takes constant time.

// SlotMap returns the slot map as of the last Update, or nil if the cluster is not sharded. It is
// lock-free.
func (s *Store) SlotMap() *slotmap.State { return s.published.slotMap.Load() }

// SlotMap returns the slot map, or nil if the cluster is not sharded.
func (r *Reader) SlotMap() *slotmap.State { return r.store.sys.SlotMap }

func (s *System) hides(key string) bool {
	return s.SlotMap != nil && !s.SlotMap.Serves(slotmap.SlotOf(key))
}

// holds reports whether a key is neither staged nor garbage.
func (s *System) holds(key string) bool {
	return s.SlotMap == nil || s.SlotMap.Holds(slotmap.SlotOf(key))
}

// pins reports whether a key must not expire. Garbage may, which keeps the expiry queue short.
func (s *System) pins(key string) bool {
	return s.hides(key) && !s.SlotMap.Garbage.Contains(slotmap.SlotOf(key))
}

// SetSlotMap replaces the slot map. If the shard stops serving any slots, it records a ClassFlushed
// event, which invalidates client-side caches and wakes blocked reads.
func (tx *Tx) SetSlotMap(next *slotmap.State) {
	if !tx.SlotMap().Served().Minus(next.Served()).IsZero() {
		tx.events = append(tx.events, Event{Class: ClassFlushed, Name: EventSlotsReleased})
	}
	if tx.journaling {
		tx.changes = append(tx.changes, slotMapChange(next))
	}
	tx.setProgress(next)
}

// setProgress is like SetSlotMap for a change that matters to neither clients nor a standby.
func (tx *Tx) setProgress(next *slotmap.State) {
	tx.undo.saveSystem(tx.store.sys)
	tx.store.sys.SlotMap = next
}

func slotMapChange(s *slotmap.State) Change { return Change{Kind: ChangedSlotMap, Text: s.Encode()} }

// Stage applies a step of the incoming migration. It calls write, which must change only keys in
// the migrating slots, and then applies the session records from AppendSessionRecords and
// TombstoneRecords. After an error, the caller must undo the request.
func (tx *Tx) Stage(step slotmap.Stage, records []byte, write func() error) error {
	next, err := slotmap.Step(tx.SlotMap(), step, slotmap.Env{})
	if err != nil {
		return err
	}
	tx.setProgress(next)
	events := len(tx.events)
	tx.staging = true
	defer func() { tx.staging = false }()
	if err := write(); err != nil {
		return err
	}
	tx.sessions.settle()
	tx.staging, tx.events = false, slices.Delete(tx.events, events, len(tx.events))
	return tx.StageSessions(records)
}

// NearlyFull reports whether the dataset is within 10% of maxmemory or of its share of
// memory-limit.
func (m *RequestMemory) NearlyFull() bool {
	limit := min(m.maxData, cmp.Or(m.r.store.sys.Settings.MaxMemory, m.maxData))
	return m.r.Used() > limit-limit/10
}

// sweepDue reports whether Sweep has work to do. It waits for an outgoing migration, so that one
// scan covers all batches of a move.
func (s *System) sweepDue() bool {
	m := s.SlotMap
	return m != nil && !m.Garbage.IsZero() && (m.Out.ID == 0 || m.Repairing) && s.Primacy.IsPrimary()
}

// Sweep spends a few milliseconds on removing the keys that the slot map marks as garbage. Database
// 0 must be selected.
func (tx *Tx) Sweep() {
	const keysPerStep = 64
	m := tx.SlotMap()
	if !tx.store.sys.sweepDue() {
		return
	}
	cursor := m.Cursor
	for until := tx.work + maintenanceWork; tx.work < until; tx.sessions.settle() {
		cursor = tx.Scan(cursor, keysPerStep, func(e *Entry) {
			if tx.SpendTime(int64(len(e.key()))); m.Garbage.Contains(slotmap.SlotOf(e.key())) {
				tx.remove(e.entry)
			}
		})
		if cursor == 0 {
			tx.SetSlotMap(m.Swept(0))
			return
		}
	}
	tx.setProgress(m.Swept(cursor))
}

// RemoveHiddenWaiters removes the waiters whose slot is not served, and returns their IDs in
// unspecified order.
func (tx *Tx) RemoveHiddenWaiters() []WaitID {
	return tx.removeWaiters(func(w *Waiter) bool { return slices.ContainsFunc(w.Keys, tx.store.sys.hides) })
}

// withoutHidden removes the sessions of hidden keys from list.
func withoutHidden(s *Store, t *session.Table, list []session.Session) []session.Session {
	if s.sys.SlotMap == nil {
		return list
	}
	return slices.DeleteFunc(list, func(of session.Session) bool { return s.sys.hides(s.entryOf(t, &of).key()) })
}
