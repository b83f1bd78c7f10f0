package store

import "slices"

// undo is what a command has overwritten.
type undo struct {
	changes []change // in order
	start   Savepoint
	// The numbers of changes up to the last copy of the databases, and of the system. Between two
	// savepoints one copy of each is enough.
	databases, system int
	last              int    // the number of changes at the last savepoint
	ops               uint64 // the operation counter at the last savepoint
}

// change is one change, of an entry as a rule.
type change struct {
	kind  changeKind
	entry *Entry
	keys  *keyspace
	// The values before the change:
	state    state  // of an assigned entry
	removal  uint64 // of a removed entry's shard
	youngest uint64 // of keys
	whole    *whole // of the databases or the system
}

// whole is what is copied as a whole before its first change.
type whole struct {
	databases []database
	system    *System
}

type changeKind uint8

const (
	inserted changeKind = iota
	assigned
	removed
	exchanged // databases or the system
)

// maxKeptChanges is the largest list of changes whose memory is kept for the next command: 100 KB.
const maxKeptChanges = 1024

func (u *undo) add(c change) {
	if c.keys != nil {
		c.youngest = c.keys.youngest
	}
	u.changes = append(u.changes, c)
}

// keepSystem keeps what ChangeSystem is about to change.
func (u *undo) keepSystem(sys System) {
	if u.system <= u.last {
		u.add(change{kind: exchanged, whole: &whole{system: &sys}})
		u.system = len(u.changes)
	}
}

// keepDatabases keeps the databases before one of them is replaced, and reports whether that was
// needed.
func (u *undo) keepDatabases(dbs []database) bool {
	if u.databases > u.last {
		return false
	}
	u.add(change{kind: exchanged, whole: &whole{databases: slices.Clone(dbs)}})
	u.databases = len(u.changes)
	return true
}

// reset forgets the changes.
func (u *undo) reset() {
	if len(u.changes) == 0 {
		return
	}
	u.cut(0)
	if cap(u.changes) > maxKeptChanges {
		u.changes = nil
	}
}

// cut forgets the changes but the first n.
func (u *undo) cut(n int) {
	clear(u.changes[n:]) // free values and keyspaces
	u.changes = u.changes[:n]
	u.databases, u.system, u.last = min(u.databases, n), min(u.system, n), n
}

// Savepoint is a moment within a command. UndoTo goes back to it.
type Savepoint struct {
	changes, events, recorded, merged int
	held                              int64
	ops, op, rng                      uint64
}

// Savepoint returns the present moment. It is valid until the command ends, or until UndoTo goes
// back to an earlier one.
func (tx *Tx) Savepoint() Savepoint {
	tx.undo.last, tx.undo.ops = len(tx.undo.changes), tx.store.sys.Ops
	return Savepoint{
		changes: tx.undo.last, events: len(tx.events), recorded: len(tx.changes), merged: len(tx.merges.overwritten),
		held: tx.held.bytes, ops: tx.store.sys.Ops, op: tx.op, rng: tx.rng,
	}
}

// UndoTo undoes every change and event since the savepoint.
func (tx *Tx) UndoTo(p Savepoint) {
	u := &tx.undo
	for i := len(u.changes) - 1; i >= p.changes; i-- {
		tx.takeBack(&u.changes[i])
	}
	u.cut(p.changes)
	u.ops, tx.held.bytes, tx.held.values = p.ops, p.held, nil
	tx.unmerge(p.merged)
	tx.store.sys.Ops, tx.op, tx.rng = p.ops, p.op, p.rng
	clear(tx.events[p.events:])
	tx.events = tx.events[:p.events]
	tx.changes = tx.changes[:p.recorded]
	tx.last = nil
}

// Undo undoes every change and event since Begin, for instance after a panic in the command.
// Without a Begin it undoes those of the Update. Later changes get a new version, even without
// another Begin.
func (tx *Tx) Undo() {
	tx.UndoTo(tx.undo.start)
	tx.start(tx.db)
}

// takeBack undoes one change. All later ones must have been undone.
func (tx *Tx) takeBack(c *change) {
	switch c.kind {
	case exchanged:
		if c.whole.system != nil {
			tx.store.sys = *c.whole.system
			tx.store.seeds = newSeeds(tx.store.sys.HashSeed)
		}
		if c.whole.databases != nil {
			copy(tx.store.dbs, c.whole.databases)
			tx.store.addUp()
		}
		return
	case inserted:
		c.keys.unlink(c.entry)
	case assigned:
		// A reader may have kept the longer value, so its tail must not be reused.
		c.state.value = c.state.value.clipped()
		c.keys.assign(c.entry, c.state)
	case removed:
		c.keys.setRemoval(shardOf(c.entry.hash), c.removal)
		c.keys.link(c.entry)
	}
	if c.kind != inserted {
		c.keys.arm(c.entry, tx.store.sys.Stamp)
	}
	c.keys.youngest = c.youngest
}
