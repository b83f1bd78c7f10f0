package store

import "github.com/holdfast/holdfast/store/slotmap"

// absent is a version bit that is set if the key does not exist. The remaining bits then hold the
// number of the last operation before WATCH.
const absent = 1 << 63

// Version returns the version that WATCH records for a key. See Unchanged.
func (r *Reader) Version(key []byte) uint64 {
	if e := r.Peek(key); e != nil {
		return r.watchVersion(e)
	}
	return absent | r.store.sys.Ops
}

// watchVersion returns the version of an existing key. A hash changes as soon as a field expires,
// even though its stored version stays the same until the field is removed.
func (r *Reader) watchVersion(e *Entry) uint64 {
	version := max(r.store.dbs[r.db].epoch, e.version)
	if e.pruned != nil {
		return mix(version+golden*uint64(e.pruned.elements)) &^ absent
	}
	return version
}

// Versions returns the version of each key, as reported by Version. It returns nil if the lookups
// would exceed the work limit or the store is unloaded.
func (r *Reader) Versions(keys [][]byte) []uint64 {
	if r.Spend(LookupWork * int64(len(keys))); r.Left() < 0 || r.Unloaded() {
		return nil
	}
	list := make([]uint64, len(keys))
	for i, key := range keys {
		list[i] = r.Version(key)
	}
	return list
}

// Unchanged reports whether the key is still at the given version, which was obtained from Version.
// Swapping the database counts as a change. For an absent key, Unchanged may report a spurious
// change if another key in the same hash table shard was written and removed, or if the database
// was written to and then flushed, or if the cluster has adopted any hash slots.
func (r *Reader) Unchanged(key []byte, version uint64) bool {
	if m := r.SlotMap(); m != nil && (!m.Serves(slotmap.SlotOf(key)) || version&absent != 0 && version&^absent < m.Adopted) {
		return false
	}
	hash := r.store.seeds.hash(key)
	if e := r.lookup(hash, key); e != nil {
		return r.watchVersion(e) == version
	}
	// If the key was created and removed in the meantime, lastRemoval is a higher operation number.
	lastRemoval := max(r.store.dbs[r.db].epoch, r.keys().removal(shardOf(hash)))
	return version&absent != 0 && lastRemoval <= version&^absent
}
