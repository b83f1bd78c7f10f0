package store

import "slices"

// Journal gets what changes in a store, so that others can repeat it elsewhere.
type Journal interface {
	// Changed gets the changes of one Update, in order. They belong to the journal. It is called under
	// the exclusive lock: it must be quick, and must not use the store.
	Changed(changes []Change)
	// Lost says that Replace has put another state into place. It is called like Changed.
	Lost()
}

// ChangeKind is what a Change is about.
type ChangeKind uint8

// The kinds of changes.
const (
	ChangedKey       ChangeKind = iota // Key of database DB had the value Before, and has After
	ChangedAll                         // all keys of database DB are gone
	ChangedPlaces                      // databases DB and Other have changed places
	ChangedLibraries                   // the libraries of functions were Libraries[0], and are Libraries[1]
	Published                          // Text was sent to the channel Key; Class is that of the message
)

// Change is one change of the data, or a message at its place among the changes.
type Change struct {
	Kind          ChangeKind
	Class         Class
	DB, Other     int
	Key, Text     string
	Before, After Content
	Libraries     [2]*Scripts
}

// Content is what a key has. The zero Content is that of no key.
type Content struct {
	Value    Value
	Deadline int64 // ms of cluster time; 0 for none
}

// Record returns a view as Freeze does. j gets each later change until EndRecord. begin is called at
// the instant of the view, like Journal.Changed. A journal may begin several times.
func (s *Store) Record(j Journal, begin func()) *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.journals, j) {
		s.journals = append(s.journals, j)
	}
	begin()
	return s.freeze()
}

// EndRecord ends what Record has begun. Afterwards j is not called any more.
func (s *Store) EndRecord(j Journal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.journals = slices.DeleteFunc(s.journals, func(other Journal) bool { return other == j })
}

// report gives the changes of an Update to the journals.
func (tx *Tx) report() {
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

// merges lets the changes that scripts make to an entry share one Change. Otherwise the journal would
// keep every intermediate value in memory.
type merges struct {
	last        map[*Entry]int // the position in Tx.changes of an entry's last change
	overwritten []overwritten  // for UndoTo
}

// overwritten is what Change.After was at a savepoint.
type overwritten struct {
	at    int
	after Content
}

// changed notes the change of a key for the journals. e still has its previous state.
func (tx *Tx) changed(keys *keyspace, e *Entry, before, after Content) {
	m := &tx.merges
	if at, ok := m.last[e]; ok && after.Value.typ != TypeNone {
		if e.version <= tx.undo.ops {
			m.overwritten = append(m.overwritten, overwritten{at, tx.changes[at].After})
		}
		tx.changes[at].After = after
		return
	}
	db := tx.db
	if tx.store.dbs[db].keys != keys {
		db = slices.IndexFunc(tx.store.dbs, func(d database) bool { return d.keys == keys })
	}
	if tx.held.active {
		if m.last == nil {
			m.last = map[*Entry]int{}
		}
		m.last[e] = len(tx.changes)
	}
	tx.changes = append(tx.changes, Change{DB: db, Key: e.key, Before: before, After: after})
}

// unmerge undoes all merges except the first n.
func (tx *Tx) unmerge(n int) {
	for _, o := range slices.Backward(tx.merges.overwritten[n:]) {
		tx.changes[o.at].After = o.after
	}
	tx.merges = merges{overwritten: tx.merges.overwritten[:n]}
}

func (st *state) content() Content { return Content{Value: st.value.clipped(), Deadline: st.deadline} }
