package store

import "github.com/holdfast/holdfast/internal/sys/slab"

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
	var heads [prefetchBatch]slab.Ref
	for len(keys) > 0 {
		n := min(len(keys), prefetchBatch)
		for i, key := range keys[:n] {
			hashes[i] = r.store.seeds.hash(key)
		}
		for i, hash := range hashes[:n] {
			heads[i] = ks.head(hash)
		}
		ks.touchEntries(heads[:n])
		keys = keys[n:]
	}
}

// touchEntries reads the entries and the first bytes of their keys and values. The result depends
// on all of these reads, so that the compiler cannot eliminate them.
//
//go:noinline
func (ks *keyspace) touchEntries(refs []slab.Ref) (sum uint64) {
	for _, ref := range refs {
		if ref != 0 {
			slot := ks.arena.Bytes(ref)
			sum += uint64(slot[0]) + uint64(slot[headerSize-1]) + uint64(slot[len(slot)-1])
		}
	}
	for _, ref := range refs {
		if e := ks.entry(ref); e.header != nil && e.value.size > 0 {
			sum += uint64(ks.arena.Bytes(slab.Ref(e.value.ref))[0])
		}
	}
	return sum
}
