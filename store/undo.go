package store

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store/session"
)

// undo is the undo log of a command.
type undo struct {
	changes []change // oldest first
	edits   collection.Log
	records session.Log
	start   Savepoint
	clock   uint64 // number of savepoints so far
	// These fields hold the value of len(changes) when the databases, the system state and the
	// session tables were last saved. Each needs to be saved only once between two savepoints.
	databases, system, sessions int
	last                        int // len(changes) at the last savepoint
}

// change is one undo record, usually for a single entry. Whatever a change displaced stays
// allocated until the command completes, so that reverting it never has to copy anything.
type change struct {
	kind  changeKind
	entry entry // for a flush, only the keys field is set, to the flushed keyspace
	// The remaining fields hold the values to restore.
	state      state      // previous state of an assigned entry
	removal    uint64     // for a removed entry, its shard's previous removal version
	maxVersion uint64     // previous entry.keys.maxVersion
	saved      *savedCopy // previous databases, system state or session tables
	successor  *keyspace  // the keyspace that replaced a flushed one
}

// savedCopy holds state that is copied in full before its first change.
type savedCopy struct {
	databases []database
	system    *System
	sessions  sessionTables
}

type changeKind uint8

const (
	inserted changeKind = iota
	touched             // the entry was assigned, but still uses the memory of the value in change.state
	assigned
	removed
	flushed
	replaced // the state in change.saved was replaced
)

// maxRetainedChanges is the largest undo buffer capacity (100 KB) kept for the next command.
const maxRetainedChanges = 1024

func (u *undo) add(c change) {
	if c.entry.header != nil {
		c.maxVersion, c.entry.undo = c.entry.keys.maxVersion, uint32(len(u.changes))
	}
	u.changes = append(u.changes, c)
}

// changed reports whether e has changed since the last savepoint.
func (u *undo) changed(e entry) bool {
	i := int(e.undo)
	return i >= u.last && i < len(u.changes) && u.changes[i].entry == e
}

// hasNewValue reports whether the value of e was stored after the last savepoint.
func (u *undo) hasNewValue(e entry) bool { return u.changed(e) && u.changes[e.undo].kind != touched }

// assigning must be called before a linked entry's state is replaced by one with the given value.
// It reports whether the current value is no longer needed afterward.
func (u *undo) assigning(e entry, next storedValue) (free bool) {
	// Only the entry's first change since the savepoint needs an undo record.
	if !u.changed(e) {
		u.add(change{kind: touched, entry: e, state: e.state})
	}
	if next == e.value || next.size > 0 && e.value.size > 0 && next.ref == e.value.ref { // edited in its slot
		return false
	}
	if c := &u.changes[e.undo]; c.kind == touched {
		c.kind = assigned
		return false
	}
	return true
}

func (u *undo) saveSystem(sys System) {
	if u.system <= u.last {
		u.add(change{kind: replaced, saved: &savedCopy{system: &sys}})
		u.system = len(u.changes)
	}
}

// saveDatabases saves a copy of dbs, if necessary, before a database is replaced. It reports
// whether it made a copy.
func (u *undo) saveDatabases(dbs []database) bool {
	if u.databases > u.last {
		return false
	}
	u.add(change{kind: replaced, saved: &savedCopy{databases: slices.Clone(dbs)}})
	u.databases = len(u.changes)
	return true
}

// saveSessions is like saveDatabases, but for the session tables.
func (u *undo) saveSessions(tables sessionTables) bool {
	if u.sessions > u.last {
		return false
	}
	u.add(change{kind: replaced, saved: &savedCopy{sessions: append(sessionTables{}, tables...)}})
	u.sessions = len(u.changes)
	return true
}

// commit frees what the command's changes displaced, and empties the undo log.
func (tx *Tx) commit() {
	u := &tx.undo
	u.edits.Reset()
	u.records.Reset()
	if len(u.changes) == 0 {
		return
	}
	for i := range u.changes {
		switch c := &u.changes[i]; c.kind {
		case assigned:
			c.entry.keys.free(c.state.value)
		case removed:
			c.entry.free()
		case flushed:
			tx.store.retire(c.entry.keys)
		case inserted, touched, replaced:
		}
	}
	u.truncate(0)
	if cap(u.changes) > maxRetainedChanges {
		u.changes = nil
	}
}

// truncate discards all but the first n undo records.
func (u *undo) truncate(n int) {
	clear(u.changes[n:]) // release values and keyspaces
	u.changes = u.changes[:n]
	u.databases, u.system, u.sessions, u.last = min(u.databases, n), min(u.system, n), min(u.sessions, n), n
}

// Savepoint marks a point within a command that UndoTo can roll back to.
type Savepoint struct {
	changes, events, recorded, merged int
	held                              int64
	ops, op, rng, clock               uint64
	edits                             collection.Savepoint
	records                           session.Savepoint
}

// Savepoint returns a savepoint for the current state. The savepoint is valid until the command
// completes or UndoTo rolls back to an earlier one.
func (tx *Tx) Savepoint() Savepoint {
	tx.sessions.settle()
	tx.undo.clock++
	tx.undo.last, tx.held.values = len(tx.undo.changes), nil // UndoTo needs the current values
	return Savepoint{
		changes: tx.undo.last, events: len(tx.events), recorded: len(tx.changes), merged: len(tx.merges.overwritten),
		held: tx.held.bytes, ops: tx.store.sys.Ops, op: tx.op, rng: tx.rng, clock: tx.undo.clock,
		edits: tx.undo.edits.Savepoint(), records: tx.undo.records.Savepoint(),
	}
}

// UndoTo reverts every change and event since the savepoint.
func (tx *Tx) UndoTo(p Savepoint) {
	u := &tx.undo
	tx.sessions.reset()
	u.edits.Rollback(p.edits)
	u.records.Rollback(p.records)
	for i := len(u.changes) - 1; i >= p.changes; i-- {
		tx.revert(&u.changes[i])
	}
	u.truncate(p.changes)
	tx.held.bytes, tx.held.values = p.held, nil
	tx.unmerge(p.merged)
	tx.store.sys.Ops, tx.op, tx.rng = p.ops, p.op, p.rng
	clear(tx.events[p.events:])
	tx.events = tx.events[:p.events]
	tx.changes = tx.changes[:p.recorded]
}

// Undo reverts every change and event since Begin, or since the start of the Update if Begin was
// not called. Later changes get a new version even if Begin is not called again.
func (tx *Tx) Undo() {
	tx.UndoTo(tx.undo.start)
	tx.start(tx.db)
}

// revert undoes one change. All later changes must have been undone.
func (tx *Tx) revert(c *change) {
	e, keys := c.entry, c.entry.keys
	switch c.kind {
	case replaced:
		if c.saved.system != nil {
			tx.store.sys = *c.saved.system
			tx.store.seeds = newSeeds(tx.store.sys.HashSeed)
		}
		if c.saved.sessions != nil {
			tx.store.sessions = c.saved.sessions
		}
		if c.saved.databases != nil {
			copy(tx.store.dbs, c.saved.databases)
			*tx.store.total = usage{}
			for _, d := range tx.store.dbs {
				tx.store.total.add(d.keys.used, 1)
			}
		}
		return
	case flushed:
		tx.store.retire(c.successor)
		return
	case inserted:
		keys.unlink(e)
		e.free()
	case touched:
		keys.assign(e, c.state)
	case assigned:
		keys.clip(c.state.value)
		discarded := e.value
		keys.assign(e, c.state)
		keys.free(discarded)
	case removed:
		keys.clip(e.value) // see Tx.Move
		keys.setRemoval(shardOf(e.hash), c.removal)
		keys.link(e)
	}
	keys.maxVersion = c.maxVersion
}

// clip removes the spare capacity of a restored value. A reader may still hold bytes that were
// appended there, so they must not be overwritten.
func (s *storage) clip(stored storedValue) {
	if stored.onHeap() {
		v := s.large.at(stored.ref)
		*v = v.clipped()
	}
}
