package store

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// Journal receives the changes made to a store, so that they can be replayed elsewhere.
type Journal interface {
	// Changed receives the changes made by one Update, in order, and takes ownership of the slice.
	// It is called under the exclusive lock, so it must be fast and must not use the store.
	Changed(changes []Change)
	// Lost signals that Replace or Unload has discarded the state that earlier changes applied to.
	// Like Changed, it is called under the exclusive lock.
	Lost()
}

// ChangeKind is the kind of a Change.
type ChangeKind uint8

// Kinds of changes.
const (
	// SetKey means that Key in database DB was set to Value and then edited as for EditedKey.
	SetKey ChangeKind = iota
	// EditedKey means that Effects were applied to Key in database DB, which may have created it,
	// and that its expire time became ExpireTime.
	EditedKey
	RemovedKey // Key was removed from database DB
	// MovedKey means that Key in database DB was moved to the key named by Text in database Other.
	// Either the names or the databases are the same.
	MovedKey
	FlushedDB  // database DB was flushed
	SwappedDBs // databases DB and Other were swapped
	// ChangedLibraries means that the function libraries changed from Libraries[0] to Libraries[1].
	ChangedLibraries
	Published      // Text was published to the channel named by Key; Class is the message class
	ChangedSlotMap // Text is the encoded slot map
	SessionRecords // Text holds the records for Tx.StageSessions
)

// Change is one modification of the data, or a pub/sub message that is delivered in order with the
// modifications.
type Change struct {
	Kind      ChangeKind
	Class     Class
	Existed   bool // the key existed before the change
	DB, Other int
	Key, Text string
	Value     Value
	Effects   effects.List
	// OldExpireTime and ExpireTime are the key's expire times before and after the change, in ms of
	// cluster time, or 0 for none.
	OldExpireTime, ExpireTime int64
	Libraries                 [2]*Scripts
}

// HasKey reports whether the change affects the key named by Key.
func (c *Change) HasKey() bool { return c.Kind <= MovedKey }

// Memory estimates the bytes that a queued change keeps alive. A small value is a copy, whereas a
// large one is live anyway unless the key keeps being overwritten.
func (c *Change) Memory() int64 {
	const (
		changeBytes = 256     // excluding the value
		treeBytes   = 4 << 10 // nominal memory of a replaced multi-block collection
	)
	size := int64(changeBytes + len(c.Key) + len(c.Text) + len(c.Effects))
	switch n := len(c.Value.Bytes()); {
	case !c.Value.Copied() && !c.Existed:
		return size
	case n == 0 && c.Value.Len() > 0:
		return size + treeBytes
	default:
		return size + int64(n)
	}
}

// StartJournal returns a frozen view and sends every later change to j until StopJournal is called.
// It calls begin under the exclusive lock at the time of the freeze. StartJournal may be called
// repeatedly for the same journal. On a shard, the first change is the current slot map.
func (s *Store) StartJournal(j Journal, begin func()) *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.journals, j) {
		s.journals = append(s.journals, j)
	}
	if begin(); s.sys.SlotMap != nil {
		j.Changed([]Change{slotMapChange(s.sys.SlotMap)})
	}
	return s.freeze()
}

// StopJournal unregisters j. After StopJournal returns, no more methods are called on j.
func (s *Store) StopJournal(j Journal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.journals = slices.DeleteFunc(s.journals, func(other Journal) bool { return other == j })
}

func (tx *Tx) flushJournals() {
	if len(tx.changes) == 0 {
		return
	}
	for i, j := range tx.store.journals {
		if i > 0 {
			tx.changes = slices.Clone(tx.changes)
		}
		j.Changed(tx.changes)
	}
	tx.changes = nil
}

// merges coalesces the changes that scripts make to an entry into one Change. Otherwise the journal
// would retain every intermediate value.
type merges struct {
	last        map[entry]lastChange
	overwritten []overwritten // changes that UndoTo must restore
}

// lastChange locates an entry's last change.
type lastChange struct {
	at    int    // index in Tx.changes
	clock uint64 // undo.clock when the change was last modified
}

// overwritten records the contents that a merged change had at a savepoint.
type overwritten struct {
	at     int
	change Change
}

// update describes how an entry's value has changed. The zero update stands for a new value.
type update struct {
	edited  bool         // applying effects to the old value yields the new one
	effects effects.List // complete only if the Tx is journaling
	ttlOnly bool         // the value is unchanged; implies edited
}

// minMergedEffects is the size in bytes up to which merged effects are always kept. Beyond it, they
// are replaced by the value once they are twice as large, which bounds the memory of a script.
const minMergedEffects = 1 << 10

// journalWrite records that a linked entry has changed to its current state. old is nil for a new
// entry.
func (tx *Tx) journalWrite(e entry, old *state, u update) {
	c, merged := tx.changeOf(e, old)
	c.ExpireTime = e.expireTime
	if u.edited && !merged {
		c.Effects = u.effects
		return
	}
	if v := e.keys.borrow(e.value); u.edited && (u.ttlOnly || int64(len(c.Effects)) <= minMergedEffects+2*v.memory()) {
		c.Effects = append(c.Effects, u.effects...)
		return
	}
	tx.detachString(e)
	c.Kind, c.Value, c.Effects = SetKey, e.keys.export(e.value), nil
}

// journalRemoval records that an entry is about to be removed.
func (tx *Tx) journalRemoval(e entry) {
	c, _ := tx.changeOf(e, &e.state)
	*c = Change{Kind: RemovedKey, DB: c.DB, Key: c.Key}
}

// changeOf returns the entry's last change if the next one can be merged into it. Otherwise it adds
// an empty change of kind EditedKey.
func (tx *Tx) changeOf(e entry, old *state) (c *Change, merged bool) {
	m := &tx.merges
	last, merged := m.last[e]
	if !merged {
		last.at = len(tx.changes)
		tx.changes = append(tx.changes, Change{Kind: EditedKey, DB: tx.dbOf(e), Key: e.keyString()})
	}
	c = &tx.changes[last.at]
	switch {
	case merged && last.clock != tx.undo.clock:
		m.overwritten = append(m.overwritten, overwritten{last.at, *c})
	case !merged && old != nil:
		c.Existed, c.OldExpireTime = true, old.expireTime
	}
	if merged || tx.held.active {
		if m.last == nil {
			m.last = map[entry]lastChange{}
		}
		m.last[e] = lastChange{last.at, tx.undo.clock}
	}
	return c, merged
}

// dbOf returns the index of the database that contains e.
func (tx *Tx) dbOf(e entry) int {
	if tx.store.dbs[tx.db].keys == e.keys {
		return tx.db
	}
	return slices.IndexFunc(tx.store.dbs, func(d database) bool { return d.keys == e.keys })
}

// unmerge undoes all merges except the first n.
func (tx *Tx) unmerge(n int) {
	for _, o := range slices.Backward(tx.merges.overwritten[n:]) {
		tx.changes[o.at] = o.change
	}
	tx.merges = merges{overwritten: tx.merges.overwritten[:n]}
}
