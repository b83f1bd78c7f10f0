package session

import (
	"bytes"
	"encoding/binary"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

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
	Ended      [numCauses]int64 // indexed by Cause
	Blocked    int64            // writes that a tombstone discarded
	Unreadable int64            // unreadable values that were written or found while indexing
}

// Stats describes a policy and its table.
type Stats struct {
	Policy               *Policy
	State                State
	Sessions, Tombstones int64
	Counts
}

// Table holds the sessions and tombstones of one policy. It contains no key names or owner names.
//
// Methods that take a log modify the table's memory in place, as collection.Body.Edit does. A copy
// of the struct is therefore a stable snapshot only after Share. To undo changes, roll back the log
// and restore a copy that was made at the savepoint.
type Table struct {
	Policy *Policy
	State  State
	Cursor uint64 // SCAN cursor of the first key that the scan has not visited
	Counts
	indexes [numIndexes]collection.Body
}

// A table consists of four sorted lists of fixed-size records. Numbers are big-endian.
const (
	byKey        = iota // ID, hash, owner, since, op
	byOwner             // owner, since, op, ID, hash; empty if the policy has no OWNER
	tombstones          // hash, owner prefix, end time
	tombstoneLog        // end time, hash, owner prefix
	numIndexes
)

// Sizes of the records and their parts in bytes.
const (
	wordSize    = 8
	keySize     = len(ID{}) + wordSize
	sessionSize = keySize + len(Owner{}) + 2*wordSize
	// A tombstone only needs to distinguish the owners of one key.
	ownerPrefixSize = 4
	markSize        = wordSize + ownerPrefixSize
	tombstoneSize   = markSize + wordSize
)

var recordSizes = [numIndexes]int{sessionSize, sessionSize, tombstoneSize, tombstoneSize}

// MaxTombstones is the number of tombstones that a table retains. The oldest are dropped first.
const MaxTombstones = 1_000_000

// buffer is stack space for any record.
type buffer [sessionSize]byte

func (b *buffer) key(k Key) []byte {
	return binary.BigEndian.AppendUint64(append(b[:0], k.ID[:]...), k.Hash)
}

func (b *buffer) session(s *Session) []byte {
	rec := binary.BigEndian.AppendUint64(append(b.key(s.Key), s.Owner[:]...), uint64(s.Since))
	return binary.BigEndian.AppendUint64(rec, s.Op)
}

// mark returns the part of a tombstone that identifies the key and the owner.
func (b *buffer) mark(k Key, owner Owner) []byte {
	return append(binary.BigEndian.AppendUint64(b[:0], k.Hash), owner[:ownerPrefixSize]...)
}

// rotate moves the first n bytes of rec to the end, which converts a record between the two indexes
// that hold it.
func (b *buffer) rotate(rec []byte, n int) []byte {
	return append(append(b[:0], rec[n:]...), rec[:n]...)
}

func decodeSession(rec []byte) Session {
	const since = keySize + len(Owner{})
	return Session{
		Key:   Key{ID: ID(rec), Hash: binary.BigEndian.Uint64(rec[len(ID{}):])},
		Owner: Owner(rec[keySize:]), Since: decodeTime(rec[since:]), Op: binary.BigEndian.Uint64(rec[since+wordSize:]),
	}
}

func decodeTime(b []byte) int64 { return int64(binary.BigEndian.Uint64(b)) }

func (t *Table) read(index int) collection.Index {
	return collection.IndexOf(t.indexes[index].Borrow())
}

// each calls fn for the records that start with prefix, until fn returns false.
func (t *Table) each(index int, prefix []byte, fn func(rec []byte) bool) {
	x := t.read(index)
	for rec := range x.From(x.Rank(prefix)) {
		if !bytes.HasPrefix(rec, prefix) || !fn(rec) {
			return
		}
	}
}

// first returns the first record that starts with prefix, or nil. The result is valid until the
// next change to that index.
func (t *Table) first(index int, prefix []byte) (found []byte) {
	t.each(index, prefix, func(rec []byte) bool {
		found = rec
		return false
	})
	return found
}

func (t *Table) add(log *collection.Log, index int, rec []byte) {
	x := collection.IndexOf(t.indexes[index].Edit(log, false))
	x.Add(rec)
	t.indexes[index] = x.Body()
}

func (t *Table) delete(log *collection.Log, index int, rec []byte) {
	x := collection.IndexOf(t.indexes[index].Edit(log, false))
	x.Delete(rec)
	t.indexes[index] = x.Body()
}

// Session returns the session that a key holds.
func (t *Table) Session(k Key) (s Session, found bool) {
	if rec := t.first(byKey, new(buffer).key(k)); rec != nil {
		return decodeSession(rec), true
	}
	return s, false
}

// WithID returns the owner's sessions that have the given ID. Unless IDs collide, there is at most
// one.
func (t *Table) WithID(owner Owner, id ID) (list []Session) {
	t.each(byKey, id[:], func(rec []byte) bool {
		if s := decodeSession(rec); s.Owner == owner {
			list = append(list, s)
		}
		return true
	})
	return list
}

// Oldest returns up to limit sessions of an owner, oldest first. limit must be positive.
func (t *Table) Oldest(owner Owner, limit int) (list []Session) {
	t.each(byOwner, owner[:], func(rec []byte) bool {
		list = append(list, decodeSession(new(buffer).rotate(rec, sessionSize-keySize)))
		return len(list) < limit
	})
	return list
}

// Count returns the number of an owner's sessions in O(log n) time.
func (t *Table) Count(owner Owner) int {
	var b buffer
	x, end := t.read(byOwner), append(append(b[:0], owner[:]...), 0xff) // Since is not negative
	return x.Rank(end) - x.Rank(owner[:])
}

// Begin adds a session. Its key must not have one.
func (t *Table) Begin(log *collection.Log, s *Session) {
	rec := new(buffer).session(s)
	t.add(log, byKey, rec)
	if t.Policy.Owner == nil {
		return
	}
	if t.first(byOwner, s.Owner[:]) == nil {
		t.Owners++
	}
	t.add(log, byOwner, new(buffer).rotate(rec, keySize))
}

// End removes a session of the table at the given time (ms). It leaves a tombstone unless the key
// was evicted.
func (t *Table) End(log *collection.Log, s *Session, cause Cause, now int64) {
	t.Ended[cause]++
	rec := new(buffer).session(s)
	t.delete(log, byKey, rec)
	if t.Policy.Owner != nil {
		t.delete(log, byOwner, new(buffer).rotate(rec, keySize))
		if t.first(byOwner, s.Owner[:]) == nil {
			t.Owners--
		}
	}
	if cause != Evicted && t.Policy.Tombstone != 0 {
		t.addTombstone(log, s, now)
	}
}

// Reindex drops all sessions and starts indexing again. The tombstones remain.
func (t *Table) Reindex() {
	t.indexes[byKey], t.indexes[byOwner] = collection.Body{}, collection.Body{}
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

func (t *Table) addTombstone(log *collection.Log, s *Session, now int64) {
	mark := new(buffer).mark(s.Key, s.Owner)
	if old := t.first(tombstones, mark); old != nil {
		t.deleteTombstone(log, old)
	} else if t.indexes[tombstones].Len >= MaxTombstones {
		t.DropOldestTombstone(log)
	}
	rec := binary.BigEndian.AppendUint64(mark, uint64(now))
	t.add(log, tombstones, rec)
	t.add(log, tombstoneLog, new(buffer).rotate(rec, markSize))
}

func (t *Table) deleteTombstone(log *collection.Log, rec []byte) {
	t.delete(log, tombstoneLog, new(buffer).rotate(rec, markSize))
	t.delete(log, tombstones, rec)
}

// DropOldestTombstone removes the oldest tombstone, which must exist.
func (t *Table) DropOldestTombstone(log *collection.Log) {
	t.deleteTombstone(log, new(buffer).rotate(t.first(tombstoneLog, nil), wordSize))
}

// HasExpiredTombstone reports whether the oldest tombstone has expired by the given time (ms).
func (t *Table) HasExpiredTombstone(now int64) bool {
	oldest := t.first(tombstoneLog, nil)
	return oldest != nil && !t.inEffect(decodeTime(oldest), now)
}

// inEffect uses the policy's current setting, so that lowering TOMBSTONE ends a lockout at once.
func (t *Table) inEffect(ended, now int64) bool { return now < ended+t.Policy.Tombstone*1000 }

// Blocks reports whether a tombstone for the key and the owner is in effect at the given time (ms).
// A nil owner matches every owner. examined is the number of tombstones that Blocks has read.
func (t *Table) Blocks(k Key, owner *Owner, now int64) (blocks bool, examined int) {
	var b buffer
	prefix := b.mark(k, Owner{})[:wordSize]
	if owner != nil {
		prefix = b.mark(k, *owner)
	}
	t.each(tombstones, prefix, func(rec []byte) bool {
		blocks, examined = t.inEffect(decodeTime(rec[markSize:]), now), examined+1
		return !blocks
	})
	return blocks, examined
}

// Share makes the table's current contents immutable; see collection.Tree.Share.
func (t *Table) Share() {
	for i := range t.indexes {
		t.indexes[i].Tree.Share()
	}
}

// Size returns the table's memory usage in bytes. It depends only on the contents.
func (t *Table) Size() (size int64) {
	for i := range t.indexes {
		size += t.indexes[i].Size()
	}
	return size
}

// Stats returns the table's statistics.
func (t *Table) Stats() Stats {
	return Stats{
		Policy: t.Policy, State: t.State, Counts: t.Counts,
		Sessions: int64(t.indexes[byKey].Len), Tombstones: int64(t.indexes[tombstones].Len),
	}
}
