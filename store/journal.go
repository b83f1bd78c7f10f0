package store

import "slices"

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
	// ChangedKey means that Key in database DB changed from Before to After. If the key was
	// removed, Before is set only if the value was too large to be copied; see Value.Copied.
	ChangedKey ChangeKind = iota
	ChangedTTL            // only the ExpireTime of Key in database DB changed; the Values are not set
	FlushedDB             // database DB was flushed
	SwappedDBs            // databases DB and Other were swapped
	// ChangedLibraries means that the function libraries changed from Libraries[0] to Libraries[1].
	ChangedLibraries
	Published // Text was published to the channel named by Key; Class is the message class
)

// Change is one modification of the data, or a pub/sub message that is delivered in order with the
// modifications.
type Change struct {
	Kind          ChangeKind
	Class         Class
	DB, Other     int
	Key, Text     string
	Before, After Content
	Libraries     [2]*Scripts
}

// Content is the value and expire time of a key. The zero Content means that the key is absent.
type Content struct {
	Value      Value
	ExpireTime int64 // in ms of cluster time; 0 for none
}

// StartJournal returns a frozen view and sends every later change to j until StopJournal is called.
// It calls begin under the exclusive lock at the time of the freeze. StartJournal may be called
// repeatedly for the same journal.
func (s *Store) StartJournal(j Journal, begin func()) *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.journals, j) {
		s.journals = append(s.journals, j)
	}
	begin()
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
	for i := range tx.changes {
		tx.changes[i].After.Value.tree.Share()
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
	last        map[entry]int // index in Tx.changes of each entry's last change
	overwritten []overwritten // values that UndoTo must restore
}

// overwritten records the value that the After field of a merged change had at a savepoint.
type overwritten struct {
	at    int
	after Content
}

// journalChange records that an entry is about to get the given state. before is nil for a new
// entry and after is nil for a removed one.
func (tx *Tx) journalChange(e entry, before, after *state) {
	c := Change{Kind: ChangedKey}
	if before != nil && after != nil && before.value == after.value {
		c.Kind = ChangedTTL
	}
	if after != nil {
		c.After = e.keys.content(after, c.Kind == ChangedKey)
	}
	// A removal is merged only if an edit may have overwritten the earlier change's After value.
	if (after != nil || e.keys.borrow(before.value).editable()) && tx.merge(e, &c) {
		return
	}
	if before != nil && (after != nil || before.value.onHeap()) {
		c.Before = e.keys.content(before, c.Kind == ChangedKey)
		c.Before.Value.tree.Share()
	}
	if c.DB, c.Key = tx.db, e.keyString(); tx.store.dbs[c.DB].keys != e.keys {
		c.DB = slices.IndexFunc(tx.store.dbs, func(d database) bool { return d.keys == e.keys })
	}
	if m := &tx.merges; tx.held.active {
		if m.last == nil {
			m.last = map[entry]int{}
		}
		m.last[e] = len(tx.changes)
	}
	tx.changes = append(tx.changes, c)
}

// willMerge reports whether the next change to the entry's value will be merged into an earlier
// one.
func (tx *Tx) willMerge(e entry) bool {
	at, ok := tx.merges.last[e]
	return ok && tx.changes[at].Kind == ChangedKey
}

// merge folds c into the entry's last change if possible, and reports whether it did.
func (tx *Tx) merge(e entry, c *Change) bool {
	m := &tx.merges
	at, ok := m.last[e]
	if !ok {
		return false
	}
	if c.Kind == ChangedKey && !tx.willMerge(e) {
		delete(m.last, e) // later changes must not overtake c
		return false
	}
	after := &tx.changes[at].After
	if !tx.undo.changed(e) {
		m.overwritten = append(m.overwritten, overwritten{at, *after})
	}
	if after.ExpireTime = c.After.ExpireTime; c.Kind == ChangedKey {
		after.Value = c.After.Value
	}
	return true
}

// unmerge undoes all merges except the first n.
func (tx *Tx) unmerge(n int) {
	for _, o := range slices.Backward(tx.merges.overwritten[n:]) {
		tx.changes[o.at].After = o.after
	}
	tx.merges = merges{overwritten: tx.merges.overwritten[:n]}
}

func (s *storage) content(st *state, withValue bool) Content {
	c := Content{ExpireTime: st.expireTime}
	if withValue {
		c.Value = s.copyOut(nil, st.value)
	}
	return c
}
