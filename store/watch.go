package store

// absent marks the version of an absent key. The other bits are the number of the last operation
// before WATCH.
const absent = 1 << 63

// Version is what WATCH remembers of a key, for Unchanged.
func (r *Reader) Version(key []byte) uint64 {
	if e := r.lookup(r.store.seeds.hash(key), key); e != nil {
		return max(r.store.dbs[r.db].epoch, e.version)
	}
	return absent | r.store.sys.Ops
}

// Versions returns the Version of each key, or nil if that exceeds the work limit or the store is
// unloaded.
func (r *Reader) Versions(keys [][]byte) []uint64 {
	if r.Spend(LookWork * int64(len(keys))); r.Left() < 0 || r.Unloaded() {
		return nil
	}
	list := make([]uint64, len(keys))
	for i, key := range keys {
		list[i] = r.Version(key)
	}
	return list
}

// Unchanged reports whether the key is as it was when Version returned that version, and its
// database was not swapped since. For an absent key it may report a change that was none: if
// another key of its shard was written and removed since, or one of its database was written
// and the database flushed.
func (r *Reader) Unchanged(key []byte, version uint64) bool {
	hash := r.store.seeds.hash(key)
	if e := r.lookup(hash, key); e != nil {
		return max(r.store.dbs[r.db].epoch, e.version) == version
	}
	// If the key was created and removed since, lost returns a later operation.
	return version&absent != 0 && r.lost(hash) <= version&^absent
}

// lost returns an operation that is not older than the last change of any removed key with that
// hash in the selected database.
func (r *Reader) lost(hash uint64) uint64 {
	return max(r.store.dbs[r.db].epoch, r.keys().removal(shardOf(hash)))
}
