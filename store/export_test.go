package store

import (
	"fmt"
	"math/bits"
	"unsafe"
)

// EntrySize is the size of an Entry in bytes.
const EntrySize = unsafe.Sizeof(Entry{})

// CheckInvariants checks that the tables, the TTL index and the checksums are consistent.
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

// FreezeInChunks is like Freeze but forces 2^bits chunks. The store must have no other views.
func (s *Store) FreezeInChunks(bits int) *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.freeze()
	for _, part := range f.dbs {
		part.keys.chunks = chunks{bits: bits, copiedAt: make([]uint64, 1<<bits)}
	}
	return f
}

// EventBuffer returns the retained event buffer, resliced to its full capacity.
func (s *Store) EventBuffer() []Event { return s.tx.events[:cap(s.tx.events)] }

func (ks *keyspace) check(sd *seeds) error {
	if ks.table == nil {
		if ks.len != 0 || ks.bytes != 0 || ks.digest != 0 {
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
			for e := sh.buckets[b]; e != nil; e = e.next {
				found++
				digest += e.digest()
				if e.expireTime != 0 {
					expiring++
				}
				if err := ks.checkEntry(sd, e, i, b); err != nil {
					return fmt.Errorf("shard %d, bucket %d, key %q: %w", i, b, e.key, err)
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
	return nil
}

func (sh *shard) checkSize() error {
	n := len(sh.buckets)
	if sh.len > n || n > 0 && (bits.OnesCount(uint(n)) != 1 || sh.len < n/4 || sh.len == 0) {
		return fmt.Errorf("%d keys in %d buckets", sh.len, n)
	}
	return nil
}

func (ks *keyspace) checkEntry(sd *seeds, e *Entry, shard, bucket int) error {
	armed := e.timer.Deadline() == e.nextExpiry()
	switch {
	case e.hash != sd.hash([]byte(e.key)) || shardOf(e.hash) != shard || ks.table.shards[shard].bucketOf(e.hash) != bucket:
		return fmt.Errorf("entry is in the wrong bucket for hash %x", e.hash)
	case e.keyspace != ks:
		return fmt.Errorf("entry points to the wrong keyspace")
	case e.sum != e.value.recomputedSum(sd.value):
		return fmt.Errorf("checksum %x does not match the value", e.sum)
	case e.nextExpiry() != 0 && !armed, e.nextExpiry() == 0 && e.timer.Deadline() != 0:
		return fmt.Errorf("expire time %d does not match the timer", e.expireTime)
	}
	return nil
}
