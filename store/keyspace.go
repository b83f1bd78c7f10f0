package store

import (
	"math/bits"

	"github.com/holdfast/holdfast/ttl"
)

// The top bits of the keyed hash divide a keyspace into shards. Each shard is a separate chained
// hash table, which keeps resizes short.
const (
	shardBits  = 12
	shardCount = 1 << shardBits
	shardShift = 64 - shardBits
	groupSize  = 64 // shards per group; a group has one occupancy word and one key count
)

// keyspace holds the keys of one database. It has no reference to the database index or the store,
// because SWAPDB can move a keyspace to another index.
type keyspace struct {
	table    *table // nil until the first key is added
	timers   *ttl.Index[*Entry]
	len      int
	expiring int    // number of keys with a TTL
	bytes    int64  // sum of the entry sizes
	total    *int64 // sum of the entry sizes in all of the store's keyspaces
	digest   uint64 // sum of the entry digests

	// maxVersion is the highest version of any existing or removed key. It can be derived from the
	// data in a snapshot, so it is the same after a restore.
	maxVersion uint64

	// removals holds, for each shard, the highest version of any removed key. It is nil until the
	// first removal and is copied on write while a frozen view shares it.
	removals       []uint64
	removalsShared bool
	removalsDigest uint64 // sum of removalDigest over all shards

	views  []*frozenDB // unreleased frozen views of this keyspace
	chunks chunks      // set only while there are frozen views
}

// A table occupies 160 KB, so it is allocated only for non-empty keyspaces.
type table struct {
	shards        [shardCount]shard
	occupied      [shardCount / groupSize]uint64 // one bit per non-empty shard
	groupLen      [shardCount / groupSize]int    // keys per group of shards
	groupExpiring [shardCount / groupSize]int    // keys with a TTL per group of shards
}

// shard is a chained hash table. Its buckets are in hash order: each covers an equal range of the
// shard's hashes.
type shard struct {
	buckets  []*Entry // nil if the shard is empty; the length is a power of two near the key count
	len      int
	expiring int // number of keys with a TTL
}

// newKeyspace returns an empty keyspace that adds its entries' sizes to *total.
func newKeyspace(total *int64) *keyspace { return &keyspace{total: total} }

func shardOf(hash uint64) int { return int(hash >> shardShift) }

func (sh *shard) bucketBits() int { return bits.TrailingZeros(uint(len(sh.buckets))) }

// bucketOf returns the index of the bucket for hash. The shard must not be empty.
func (sh *shard) bucketOf(hash uint64) int {
	return int(hash << shardBits >> (64 - sh.bucketBits()))
}

func (ks *keyspace) find(hash uint64, key []byte) *Entry {
	if ks.len == 0 {
		return nil
	}
	sh := &ks.table.shards[shardOf(hash)]
	if sh.len == 0 {
		return nil
	}
	e := sh.buckets[sh.bucketOf(hash)]
	for e != nil && (e.hash != hash || e.key != string(key)) {
		e = e.next
	}
	return e
}

func (ks *keyspace) findVersion(hash, version uint64) *Entry {
	if ks.len == 0 {
		return nil
	}
	sh := &ks.table.shards[shardOf(hash)]
	if sh.len == 0 {
		return nil
	}
	e := sh.buckets[sh.bucketOf(hash)]
	for e != nil && (e.hash != hash || e.version != version) {
		e = e.next
	}
	return e
}

// link adds an entry that is not yet in any keyspace. Its key must not exist in ks.
func (ks *keyspace) link(e *Entry) {
	if ks.table == nil {
		ks.table = new(table)
	}
	i := shardOf(e.hash)
	sh := &ks.table.shards[i]
	ks.beforeChange(e.hash)
	sh.insert(e)
	e.keyspace = ks
	ks.table.occupied[i/groupSize] |= 1 << (i % groupSize)
	ks.table.groupLen[i/groupSize]++
	ks.len++
	ks.maxVersion = max(ks.maxVersion, e.version)
	ks.count(e)
}

func (ks *keyspace) unlink(e *Entry) {
	i := shardOf(e.hash)
	sh := &ks.table.shards[i]
	ks.beforeChange(e.hash)
	ks.uncount(e)
	if e.timer.Deadline() != 0 {
		ks.timers.Disarm(&e.timer)
	}
	sh.remove(e)
	e.keyspace = nil
	if sh.len == 0 {
		ks.table.occupied[i/groupSize] &^= 1 << (i % groupSize)
	}
	ks.table.groupLen[i/groupSize]--
	ks.len--
}

func (ks *keyspace) assign(e *Entry, st state) {
	ks.beforeChange(e.hash)
	ks.uncount(e)
	e.state = st
	ks.maxVersion = max(ks.maxVersion, st.version)
	ks.count(e)
}

// arm sets an entry's timer to the entry's next expire time. If the TTL index is empty, arm first
// advances it to now (ms).
func (ks *keyspace) arm(e *Entry, now int64) {
	expiry := e.nextExpiry()
	if expiry == 0 {
		if e.timer.Deadline() != 0 {
			ks.timers.Disarm(&e.timer)
		}
		return
	}
	if ks.timers == nil {
		ks.timers = ttl.New[*Entry]()
	}
	if ks.timers.Len() == 0 {
		ks.timers.Advance(now, 1) // an empty index advances in one step
	}
	e.timer.Item = e
	ks.timers.Arm(&e.timer, max(expiry, 1))
}

func (ks *keyspace) count(e *Entry) {
	size := e.Size()
	ks.bytes += size
	*ks.total += size
	ks.digest += e.digest()
	if e.expireTime != 0 {
		ks.countExpiring(e, 1)
	}
}

func (ks *keyspace) uncount(e *Entry) {
	size := e.Size()
	ks.bytes -= size
	*ks.total -= size
	ks.digest -= e.digest()
	if e.expireTime != 0 {
		ks.countExpiring(e, -1)
	}
}

func (ks *keyspace) countExpiring(e *Entry, n int) {
	i := shardOf(e.hash)
	ks.expiring += n
	ks.table.shards[i].expiring += n
	ks.table.groupExpiring[i/groupSize] += n
}

// removal returns the highest version of any key removed from a shard, or 0.
func (ks *keyspace) removal(shard int) uint64 {
	if ks.removals == nil {
		return 0
	}
	return ks.removals[shard]
}

// setRemoval records the highest version of any key removed from a shard.
func (ks *keyspace) setRemoval(shard int, op uint64) {
	switch {
	case ks.removals == nil:
		ks.removals = make([]uint64, shardCount)
	case ks.removalsShared:
		ks.removals = append([]uint64(nil), ks.removals...)
	}
	ks.removalsShared = false
	ks.removalsDigest += removalDigest(shard, op) - removalDigest(shard, ks.removals[shard])
	ks.removals[shard] = op
	ks.maxVersion = max(ks.maxVersion, op)
}

// nextOccupied returns the first non-empty shard at or after i, or shardCount.
func (ks *keyspace) nextOccupied(i int) int {
	for i < shardCount {
		word := ks.table.occupied[i/groupSize] >> (i % groupSize)
		if word != 0 {
			return i + bits.TrailingZeros64(word)
		}
		i = (i/groupSize + 1) * groupSize
	}
	return shardCount
}

// insert links a new entry and grows the table if the load factor exceeds 1.
func (sh *shard) insert(e *Entry) {
	sh.len++
	if sh.len > len(sh.buckets) {
		sh.resize(max(1, 2*len(sh.buckets)))
	}
	head := &sh.buckets[sh.bucketOf(e.hash)]
	e.next, *head = *head, e
}

// remove unlinks an entry and shrinks the table if the load factor falls below 1/4.
func (sh *shard) remove(e *Entry) {
	at := &sh.buckets[sh.bucketOf(e.hash)]
	for *at != e {
		at = &(*at).next
	}
	*at, e.next = e.next, nil
	sh.len--
	switch {
	case sh.len == 0:
		sh.buckets = nil
	case sh.len < len(sh.buckets)/4:
		sh.resize(len(sh.buckets) / 2)
	}
}

func (sh *shard) resize(n int) {
	old := sh.buckets
	sh.buckets = make([]*Entry, n)
	for _, e := range old {
		for e != nil {
			next := e.next
			head := &sh.buckets[sh.bucketOf(e.hash)]
			e.next, *head = *head, e
			e = next
		}
	}
}
