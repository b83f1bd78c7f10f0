package store

const prefetchBatch = 64

// Prefetch warms the CPU caches with the memory needed to look up the given keys. A lookup is a
// chain of four or five dependent reads. Prefetch performs each stage for all keys before moving to
// the next, so that the cache misses overlap. Call it just before looking up several keys in the
// selected database. Nil keys are allowed.
func (r *Reader) Prefetch(keys [][]byte) {
	ks := r.keys()
	if ks.len == 0 {
		return
	}
	var hashes [prefetchBatch]uint64
	var heads [prefetchBatch]*Entry
	for len(keys) > 0 {
		n := min(len(keys), prefetchBatch)
		for i, key := range keys[:n] {
			hashes[i] = r.store.seeds.hash(key)
		}
		ks.heads(hashes[:n], heads[:n])
		touchEntries(heads[:n])
		keys = keys[n:]
	}
}

// heads sets into[i] to the first entry in the bucket for hashes[i].
func (ks *keyspace) heads(hashes []uint64, into []*Entry) {
	for i, hash := range hashes {
		into[i] = nil
		if sh := &ks.table.shards[shardOf(hash)]; sh.len > 0 {
			into[i] = sh.buckets[sh.bucketOf(hash)]
		}
	}
}

// touchEntries reads the entries and the first bytes of their keys and values. The result depends
// on all of these reads, so that the compiler cannot eliminate them.
//
//go:noinline
func touchEntries(entries []*Entry) (sum uint64) {
	for _, e := range entries {
		if e != nil {
			sum += e.hash + uint64(e.value.size) // the two fields are in different cache lines
		}
	}
	for _, e := range entries {
		if e == nil {
			continue
		}
		if len(e.key) > 0 {
			sum += uint64(e.key[0])
		}
		if e.value.size > 0 {
			sum += uint64(*e.value.data)
		}
	}
	return sum
}
