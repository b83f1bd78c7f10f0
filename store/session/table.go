package session

// State tells whether a policy has been applied to the keys that existed before it took effect.
type State uint8

// States of a policy. The values are part of the snapshot format.
const (
	Indexing State = iota // a scan is adding existing keys to the table
	Capping               // the table is complete, and a scan is applying MAXAGE to its sessions
	Ready
)

// String returns the state's name in replies and metrics.
func (s State) String() string { return [...]string{"indexing", "capping", "ready"}[s] }

// Counts holds the statistics that a table stores. They are replicated, so they are the same on all
// nodes.
type Counts struct {
	Keys   int64 // keys in the policy's scope; while indexing, only those before the cursor
	Owners int64 // owners that have a session

	// These are totals since the policy was created.
	Ended   [numCauses]int64 // indexed by Cause
	Blocked int64            // writes that a tombstone or a block discarded
	Dropped int64            // tombstones and blocks that were removed early to save memory
}

// Stats describes a policy and its table.
type Stats struct {
	Policy     *Policy
	State      State
	Sessions   int64
	Unreadable int64 // keys whose owner cannot be read
	Tombstones int64 // including blocks
	// Incomplete is set while tombstones that would still be in effect are missing, because they
	// were dropped or disabled, or their sessions were flushed.
	Incomplete bool
	// Lockout is set while users appear to be locked out; see Activity. It is not replicated.
	Lockout bool
	Counts
}

// Table holds the sessions and tombstones of one policy. It contains no key names or owner names.
//
// Methods that take a Log modify memory that copies of the struct share. Use Clone for a stable
// copy.
type Table struct {
	Policy *Policy
	State  State
	Cursor uint64 // SCAN cursor of the first key that the scan has not visited
	Counts
	Activity Activity

	byKey      index[wide]   // sessions; see Session.byKey
	byOwner    index[wide]   // see Session.byOwner; empty if the policy has no OWNER
	unreadable index[narrow] // ID and hash of each key in Stats.Unreadable
	tombstones index[narrow] // see Tombstone
	byAge      index[narrow] // see Tombstone.byAge
}

// Average memory usage of a record in bytes, including unused space in the tree.
const (
	wideBytes   = 56
	narrowBytes = 22
)

func (s *Session) byKey() wide {
	return wide{uint64(s.ID), s.Hash, s.Owner[0], s.Owner[1], uint64(s.Since), s.Op}
}

func (s *Session) byOwner() wide {
	return wide{s.Owner[0], s.Owner[1], uint64(s.Since), s.Op, uint64(s.ID), s.Hash}
}

func fromKey(r wide) Session {
	return Session{Key{ID(r[0]), r[1]}, Owner{r[2], r[3]}, int64(r[4]), r[5]}
}

func fromOwner(r wide) Session {
	return Session{Key{ID(r[4]), r[5]}, Owner{r[0], r[1]}, int64(r[2]), r[3]}
}

// Session returns the session that a key holds.
func (t *Table) Session(k Key) (s Session, found bool) {
	if rec, ok := t.byKey.seek(wide{uint64(k.ID), k.Hash}); ok && fromKey(rec).Key == k {
		return fromKey(rec), true
	}
	return s, false
}

// WithID returns the owner's sessions that have the given ID. Unless IDs collide, there is at most
// one.
func (t *Table) WithID(owner Owner, id ID) (list []Session) {
	t.byKey.ascend(wide{uint64(id)}, func(rec wide) bool {
		s := fromKey(rec)
		if s.ID == id && s.Owner == owner {
			list = append(list, s)
		}
		return s.ID == id
	})
	return list
}

// Oldest returns up to limit sessions of an owner, oldest first. limit must be positive.
func (t *Table) Oldest(owner Owner, limit int) (list []Session) {
	t.byOwner.ascend(wide{owner[0], owner[1]}, func(rec wide) bool {
		s := fromOwner(rec)
		if s.Owner == owner {
			list = append(list, s)
		}
		return s.Owner == owner && len(list) < limit
	})
	return list
}

// Count returns the number of an owner's sessions in O(log n) time.
func (t *Table) Count(owner Owner) int {
	const afterAnySince = 1 << 63
	return t.byOwner.rank(wide{owner[0], owner[1], afterAnySince}) - t.byOwner.rank(wide{owner[0], owner[1]})
}

func (t *Table) hasOwner(owner Owner) bool {
	rec, ok := t.byOwner.seek(wide{owner[0], owner[1]})
	return ok && fromOwner(rec).Owner == owner
}

// Begin adds a session. Its key must not have one.
func (t *Table) Begin(log *Log, s *Session) {
	t.byKey.add(&log.wide, s.byKey())
	if t.Policy.HasOwner() {
		if !t.hasOwner(s.Owner) {
			t.Owners++
		}
		t.byOwner.add(&log.wide, s.byOwner())
	}
}

// End removes a session of the table. The caller should then add a tombstone.
func (t *Table) End(log *Log, s *Session, cause Cause) {
	t.Ended[cause]++
	t.Remove(log, s)
}

// Remove is like End for a session that continues on another shard.
func (t *Table) Remove(log *Log, s *Session) {
	t.byKey.delete(&log.wide, s.byKey())
	if t.Policy.HasOwner() {
		if t.byOwner.delete(&log.wide, s.byOwner()); !t.hasOwner(s.Owner) {
			t.Owners--
		}
	}
}

// IsUnreadable reports whether a key is counted in Stats.Unreadable.
func (t *Table) IsUnreadable(k Key) bool {
	rec, ok := t.unreadable.seek(narrow{uint64(k.ID), k.Hash})
	return ok && rec == narrow{uint64(k.ID), k.Hash}
}

// SetUnreadable changes the result of IsUnreadable, which must differ from the argument.
func (t *Table) SetUnreadable(log *Log, k Key, unreadable bool) {
	if rec := (narrow{uint64(k.ID), k.Hash}); unreadable {
		t.unreadable.add(&log.narrow, rec)
	} else {
		t.unreadable.delete(&log.narrow, rec)
	}
}

// Reindex forgets all keys and starts indexing again. The tombstones remain.
func (t *Table) Reindex() {
	t.byKey, t.byOwner, t.unreadable = index[wide]{}, index[wide]{}, index[narrow]{}
	t.State, t.Cursor, t.Keys, t.Owners = Indexing, 0, 0, 0
}

// Rescan starts a scan that applies MAXAGE to every session, or restarts the one in progress.
func (t *Table) Rescan() {
	if t.Cursor = 0; t.State == Indexing {
		t.Keys = 0
	} else {
		t.State = Capping
	}
}

// Clone returns an independent copy in constant time. It must not be concurrent with a change to t
// or another Clone of t.
func (t *Table) Clone() Table {
	c := *t
	c.byKey, c.byOwner = t.byKey.clone(), t.byOwner.clone()
	c.unreadable, c.tombstones, c.byAge = t.unreadable.clone(), t.tombstones.clone(), t.byAge.clone()
	return c
}

// Size estimates the table's memory usage in bytes. It depends only on the contents.
func (t *Table) Size() int64 {
	return int64(wideBytes*(t.byKey.len()+t.byOwner.len())+narrowBytes*t.unreadable.len()) + t.TombstoneBytes()
}

// Stats returns the table's statistics at the given time (ms).
func (t *Table) Stats(now int64) Stats {
	markers := t.tombstones.rank(narrow{numMarkerIDs})
	return Stats{
		Policy:     t.Policy,
		State:      t.State,
		Sessions:   int64(t.byKey.len()),
		Unreadable: int64(t.unreadable.len()),
		Tombstones: int64(t.tombstones.len() - markers),
		Incomplete: t.Policy.Tombstone != 0 && now < t.gapEnd(),
		Lockout:    t.Policy.Tombstone != 0 && t.Activity.suggestsLockout(now),
		Counts:     t.Counts,
	}
}
