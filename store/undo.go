package store

import "slices"

// undo is the undo log of a command.
type undo struct {
	changes []change // oldest first
	start   Savepoint
	// These fields hold the value of len(changes) when the databases and the system state,
	// respectively, were last saved. Each needs to be saved only once between two savepoints.
	databases, system int
	last              int    // len(changes) at the last savepoint
	ops               uint64 // operation counter at the last savepoint
}

// change is one undo record, usually for a single entry.
type change struct {
	kind  changeKind
	entry *Entry
	keys  *keyspace
	// The remaining fields hold the values to restore.
	state      state      // previous state of an assigned entry
	removal    uint64     // for a removed entry, its shard's previous removal version
	maxVersion uint64     // previous keys.maxVersion
	saved      *savedCopy // previous databases or system state
}

// savedCopy holds state that is copied in full before its first change.
type savedCopy struct {
	databases []database
	system    *System
}

type changeKind uint8

const (
	inserted changeKind = iota
	assigned
	removed
	replaced // the databases or the system state were replaced
)

// maxRetainedChanges is the largest undo buffer capacity (100 KB) kept for the next command.
const maxRetainedChanges = 1024

func (u *undo) add(c change) {
	if c.keys != nil {
		c.maxVersion = c.keys.maxVersion
	}
	u.changes = append(u.changes, c)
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

func (u *undo) reset() {
	if len(u.changes) == 0 {
		return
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
	u.databases, u.system, u.last = min(u.databases, n), min(u.system, n), n
}

// Savepoint marks a point within a command that UndoTo can roll back to.
type Savepoint struct {
	changes, events, recorded, merged int
	held                              int64
	ops, op, rng                      uint64
}

// Savepoint returns a savepoint for the current state. The savepoint is valid until the command
// completes or UndoTo rolls back to an earlier one.
func (tx *Tx) Savepoint() Savepoint {
	tx.undo.last, tx.undo.ops = len(tx.undo.changes), tx.store.sys.Ops
	return Savepoint{
		changes: tx.undo.last, events: len(tx.events), recorded: len(tx.changes), merged: len(tx.merges.overwritten),
		held: tx.held.bytes, ops: tx.store.sys.Ops, op: tx.op, rng: tx.rng,
	}
}

// UndoTo reverts every change and event since the savepoint.
func (tx *Tx) UndoTo(p Savepoint) {
	u := &tx.undo
	for i := len(u.changes) - 1; i >= p.changes; i-- {
		tx.revert(&u.changes[i])
	}
	u.truncate(p.changes)
	u.ops, tx.held.bytes, tx.held.values = p.ops, p.held, nil
	tx.unmerge(p.merged)
	tx.store.sys.Ops, tx.op, tx.rng = p.ops, p.op, p.rng
	clear(tx.events[p.events:])
	tx.events = tx.events[:p.events]
	tx.changes = tx.changes[:p.recorded]
	tx.last = nil
}

// Undo reverts every change and event since Begin, or since the start of the Update if Begin was
// not called. Later changes get a new version even if Begin is not called again.
func (tx *Tx) Undo() {
	tx.UndoTo(tx.undo.start)
	tx.start(tx.db)
}

// revert undoes one change. All later changes must have been undone.
func (tx *Tx) revert(c *change) {
	switch c.kind {
	case replaced:
		if c.saved.system != nil {
			tx.store.sys = *c.saved.system
			tx.store.seeds = newSeeds(tx.store.sys.HashSeed)
		}
		if c.saved.databases != nil {
			copy(tx.store.dbs, c.saved.databases)
			tx.store.recountTotal()
		}
		return
	case inserted:
		c.keys.unlink(c.entry)
	case assigned:
		// A reader may still hold the appended bytes, so a later Append must not overwrite them.
		c.state.value = c.state.value.clipped()
		c.keys.assign(c.entry, c.state)
	case removed:
		c.keys.setRemoval(shardOf(c.entry.hash), c.removal)
		c.keys.link(c.entry)
	}
	if c.kind != inserted {
		c.keys.arm(c.entry, tx.store.sys.Timestamp)
	}
	c.keys.maxVersion = c.maxVersion
}
