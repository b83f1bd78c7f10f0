package store

import (
	"fmt"
	"math/bits"

	"github.com/holdfast/holdfast/internal/sys/slab"
)

// HeaderSize is the size of the fixed part of a key's slot, in bytes.
const HeaderSize = headerSize

// CheckInvariants checks that the tables, the TTL index and the checksums are consistent, and that
// no memory has leaked.
func (s *Store) CheckInvariants() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for db := range s.dbs {
		if err := s.dbs[db].keys.check(&s.seeds); err != nil {
			return fmt.Errorf("database %d: %w", db, err)
		}
	}
	return nil
}

// FreezeInChunks is like Freeze but forces 2^bits chunks.
func (s *Store) FreezeInChunks(bits int) *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.freeze()
	for _, part := range f.dbs {
		part.chunkBits = bits
	}
	return f
}

// EventBuffer returns the retained event buffer, resliced to its full capacity.
func (s *Store) EventBuffer() []Event { return s.tx.events[:cap(s.tx.events)] }

func (ks *keyspace) check(sd *seeds) error {
	if ks.table == nil {
		if ks.len != 0 || ks.used != (usage{}) || ks.digest != 0 {
			return fmt.Errorf("%d keys without a table", ks.len)
		}
		return nil
	}
	var n, expiring int
	var digest uint64
	var groups [shardCount / groupSize]int
	for i := range ks.table.shards {
		sh := &ks.table.shards[i]
		if err := sh.checkSize(); err != nil {
			return fmt.Errorf("shard %d: %w", i, err)
		}
		if occupied := ks.table.occupied[i/groupSize]>>(i%groupSize)&1 == 1; occupied != (sh.len > 0) {
			return fmt.Errorf("shard %d has %d keys, but its occupancy bit is %v", i, sh.len, occupied)
		}
		found := 0
		for b := range sh.buckets {
			for e := ks.entry(sh.buckets[b]); e.header != nil; e = ks.entry(e.next) {
				found++
				digest += e.digest()
				if e.expireTime != 0 {
					expiring++
				}
				if err := ks.checkEntry(sd, e, i, b); err != nil {
					return fmt.Errorf("shard %d, bucket %d, key %q: %w", i, b, e.key(), err)
				}
			}
		}
		if found != sh.len {
			return fmt.Errorf("shard %d has %d keys, but len is %d", i, found, sh.len)
		}
		groups[i/groupSize] += found
		n += found
	}
	if n != ks.len || expiring != ks.expiring || digest != ks.digest || groups != ks.table.groupLen {
		return fmt.Errorf("%d keys, %d expiring, digest %x; recorded as %d, %d, %x",
			n, expiring, digest, ks.len, ks.expiring, ks.digest)
	}
	return ks.checkStorage()
}

// checkStorage checks that everything allocated belongs to an entry or a view, and that the sizes
// add up.
func (ks *keyspace) checkStorage() error {
	var entries []entry
	for i := range ks.table.shards {
		entries = ks.inOrder(entries, ks.table.shards[i].buckets)
	}
	owners := map[slab.Ref]int32{}
	own := func(v storedValue) {
		if v.size > 0 {
			owners[slab.Ref(v.ref)]++
		}
	}
	var used usage
	var allocated, large, longKeys, armed int
	for _, e := range entries {
		used.add(e.size(), 1)
		allocated += len(ks.arena.Bytes(e.ref))
		own(e.value)
		if e.value.onHeap() {
			large++
		}
		if e.keyLen == longKey {
			longKeys++
		}
		if e.timer != 0 {
			armed++
		}
	}
	for _, part := range ks.views {
		for _, saved := range part.saved {
			for _, rec := range saved {
				own(rec.pinned)
			}
		}
	}
	for ref, n := range owners {
		if allocated += len(ks.arena.Bytes(ref)); ks.pins[ref] != n-1 {
			return fmt.Errorf("slot %x has %d owners, but %d pins", ref, n, ks.pins[ref])
		}
	}
	got := [...]int{int(ks.arena.Usage().Allocated), ks.large.count(), ks.longKeys.count(), ks.timers.Len()}
	if want := [...]int{allocated, large, longKeys, armed}; got != want || used != ks.used {
		return fmt.Errorf("slab bytes, large values, long keys and timers are %v, want %v; usage is %v, want %v", got, want, ks.used, used)
	}
	return nil
}

func (r *registry[T]) count() int { return int(r.len) - len(r.free) }

// Retired returns the number of dropped keyspaces that still hold memory.
func (s *Store) Retired() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.retired)
}

// ForceCompaction starts a compaction pass in every database, however little it would reclaim.
func (s *Store) ForceCompaction() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.dbs {
		d.keys.arena.Drain()
		d.keys.compaction = compaction{running: true}
	}
}

func (sh *shard) checkSize() error {
	n := len(sh.buckets)
	if sh.len > n || n > 0 && (bits.OnesCount(uint(n)) != 1 || sh.len < n/4 || sh.len == 0) {
		return fmt.Errorf("%d keys in %d buckets", sh.len, n)
	}
	return nil
}

func (ks *keyspace) checkEntry(sd *seeds, e entry, shard, bucket int) error {
	switch {
	case e.hash != sd.hash([]byte(e.key())) || shardOf(e.hash) != shard || ks.table.shards[shard].bucketOf(e.hash) != bucket:
		return fmt.Errorf("entry is in the wrong bucket for hash %x", e.hash)
	case !e.linked:
		return fmt.Errorf("entry is not marked as linked")
	case e.sum != ks.borrow(e.value).recomputedSum(sd.value):
		return fmt.Errorf("checksum %x does not match the value", e.sum)
	case ks.timers.Deadline(e.ref) != e.nextExpiry():
		return fmt.Errorf("expire time %d does not match the timer", e.expireTime)
	}
	return nil
}
