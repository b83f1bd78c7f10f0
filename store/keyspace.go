package store

import (
	"math/bits"

	"github.com/holdfast/holdfast/ttl"
)

// The top bits of the keyed hash divide a keyspace into shards. Each shard is a chained hash
// table of its own, so that it grows quickly.
const (
	shardBits  = 12
	shardCount = 1 << shardBits
	shardShift = 64 - shardBits
	groupSize  = 64 // shards per word of the occupancy bitmap, and per count for Random
)

// keyspace holds the keys of one database. SWAPDB moves it to another number, so it knows
// neither that number nor the store.
type keyspace struct {
	table    *table // nil until there is a key
	deadline *ttl.Index[*Entry]
	len      int
	expiring int    // keys with a deadline
	bytes    int64  // the sum of the entries' sizes
	total    *int64 // that sum for all keyspaces of the store
	digest   uint64 // the sum of the entries' digests

	// youngest is the largest version of any key or removal. It follows from what a snapshot
	// contains, so it is the same after a restore.
	youngest uint64

	// removals has, by shard, the youngest version of a removed key; nil until there was one.
	// While a freeze shares it, it is copied before a change.
	removals       []uint64
	removalsShared bool
	removalsDigest uint64 // the sum over the shards

	parts  []*frozenPart // the unreleased freezes of this keyspace
	pieces pieces        // while there are any
}

// table takes 160 KB, so only a keyspace with keys has one.
type table struct {
	shards        [shardCount]shard
	occupied      [shardCount / groupSize]uint64 // a bit for every shard that has keys
	groupLen      [shardCount / groupSize]int    // the number of keys in groupSize shards
	groupExpiring [shardCount / groupSize]int    // how many of them have a deadline
}

// shard is a chained hash table. Its buckets are in the order of the hash: each one covers an
// equal range of the shard's hashes.
type shard struct {
	buckets  []*Entry // a power of two, about as many as keys; nil without keys
	len      int
	expiring int // keys with a deadline
}

// newKeyspace returns an empty keyspace, which takes little memory. The sizes of its entries are added
// to total.
func newKeyspace(total *int64) *keyspace { return &keyspace{total: total} }

// shardOf is the number of the shard that holds the keys of this hash.
func shardOf(hash uint64) int { return int(hash >> shardShift) }

// bucketBits is the number of hash bits, after those of the shard, that choose a bucket.
func (sh *shard) bucketBits() int { return bits.TrailingZeros(uint(len(sh.buckets))) }

// bucketOf is the number of the bucket for a hash; the shard must have buckets.
func (sh *shard) bucketOf(hash uint64) int {
	return int(hash << shardBits >> (64 - sh.bucketBits()))
}

// find returns the entry of a key, or nil.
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

// findVersion returns the entry whose key has this hash, if it still has this version, or nil.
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

// link adds an entry that is in no keyspace. Its key must be absent.
func (ks *keyspace) link(e *Entry) {
	if ks.table == nil {
		ks.table = new(table)
	}
	i := shardOf(e.hash)
	sh := &ks.table.shards[i]
	ks.beforeChange(e.hash)
	sh.insert(e)
	e.home = ks
	ks.table.occupied[i/groupSize] |= 1 << (i % groupSize)
	ks.table.groupLen[i/groupSize]++
	ks.len++
	ks.youngest = max(ks.youngest, e.version)
	ks.count(e)
}

// unlink removes an entry of this keyspace.
func (ks *keyspace) unlink(e *Entry) {
	i := shardOf(e.hash)
	sh := &ks.table.shards[i]
	ks.beforeChange(e.hash)
	ks.uncount(e)
	if e.timer.Deadline() != 0 {
		ks.deadline.Disarm(&e.timer)
	}
	sh.remove(e)
	e.home = nil
	if sh.len == 0 {
		ks.table.occupied[i/groupSize] &^= 1 << (i % groupSize)
	}
	ks.table.groupLen[i/groupSize]--
	ks.len--
}

// assign gives an entry of this keyspace another state.
func (ks *keyspace) assign(e *Entry, st state) {
	ks.beforeChange(e.hash)
	ks.uncount(e)
	e.state = st
	ks.youngest = max(ks.youngest, st.version)
	ks.count(e)
}

// arm sets the timer of an entry to the first instant at which something of it ends. An index
// without other timers starts at now, ms.
func (ks *keyspace) arm(e *Entry, now int64) {
	wake := e.wake()
	if wake == 0 {
		if e.timer.Deadline() != 0 {
			ks.deadline.Disarm(&e.timer)
		}
		return
	}
	if ks.deadline == nil {
		ks.deadline = ttl.New[*Entry]()
	}
	if ks.deadline.Len() == 0 {
		ks.deadline.Advance(now, 1) // an empty index moves at once
	}
	e.timer.Item = e
	ks.deadline.Arm(&e.timer, max(wake, 1))
}

func (ks *keyspace) count(e *Entry) {
	size := e.Size()
	ks.bytes += size
	*ks.total += size
	ks.digest += e.digest()
	if e.deadline != 0 {
		ks.countExpiring(e, 1)
	}
}

func (ks *keyspace) uncount(e *Entry) {
	size := e.Size()
	ks.bytes -= size
	*ks.total -= size
	ks.digest -= e.digest()
	if e.deadline != 0 {
		ks.countExpiring(e, -1)
	}
}

func (ks *keyspace) countExpiring(e *Entry, n int) {
	i := shardOf(e.hash)
	ks.expiring += n
	ks.table.shards[i].expiring += n
	ks.table.groupExpiring[i/groupSize] += n
}

// removal is the entry of the shard in removals, 0 if there is none.
func (ks *keyspace) removal(shard int) uint64 {
	if ks.removals == nil {
		return 0
	}
	return ks.removals[shard]
}

// setRemoval records a removal, or undoes one.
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
	ks.youngest = max(ks.youngest, op)
}

// nextOccupied returns the first shard with keys from i on, or shardCount.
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

// insert links an absent entry and grows the table at a load above 1.
func (sh *shard) insert(e *Entry) {
	sh.len++
	if sh.len > len(sh.buckets) {
		sh.resize(max(1, 2*len(sh.buckets)))
	}
	head := &sh.buckets[sh.bucketOf(e.hash)]
	e.next, *head = *head, e
}

// remove unlinks an entry and shrinks the table at a load below a quarter.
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

// resize moves the entries to n buckets.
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
