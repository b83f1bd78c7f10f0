package store

import (
	"math/bits"

	"github.com/holdfast/holdfast/internal/sys/slab"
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
	storage
	table    *table // nil until the first key is added
	timers   *ttl.Index[slab.Ref]
	len      int
	expiring int    // number of keys with a TTL
	used     usage  // sum of the entry sizes
	total    *usage // sum of the entry sizes in all of the store's keyspaces
	digest   uint64 // sum of the entry digests

	// maxVersion is the highest version of any existing or removed key. It can be derived from the
	// data in a snapshot, so it is the same after a restore.
	maxVersion uint64

	removals   removals
	views      []*frozenDB // unreleased frozen views of this keyspace
	compaction compaction
}

// removals records, for each shard, the highest version of any removed key.
type removals struct {
	versions []uint64 // nil until the first removal
	shared   bool     // a frozen view shares versions, so it must be copied on write
	digest   uint64   // sum of removalDigest over all shards
}

// usage is the size of one or more entries in bytes.
type usage struct {
	total int64 // as reported by Entry.Size
	heap  int64 // the part that is on the Go heap
}

// add adds o to u if sign is 1, and subtracts it if sign is -1.
func (u *usage) add(o usage, sign int64) {
	u.total += sign * o.total
	u.heap += sign * o.heap
}

// A table occupies 160 KB, so it is allocated only for non-empty keyspaces.
type table struct {
	shards        [shardCount]shard
	occupied      [shardCount / groupSize]uint64 // one bit per non-empty shard
	groupLen      [shardCount / groupSize]int    // keys per group of shards
	groupExpiring [shardCount / groupSize]int    // keys with a TTL per group of shards
	subexpiring   int                            // number of hashes with field TTLs
}

// shard is a chained hash table. Its buckets are in hash order: each covers an equal range of the
// shard's hashes.
type shard struct {
	buckets  []slab.Ref // nil if the shard is empty; the length is a power of two near the key count
	len      int
	expiring int // number of keys with a TTL
}

// newKeyspace returns an empty keyspace that adds its entries' sizes to *total.
func newKeyspace(total *usage) *keyspace { return &keyspace{total: total} }

func shardOf(hash uint64) int { return int(hash >> shardShift) }

func (sh *shard) bucketBits() int { return bits.TrailingZeros(uint(len(sh.buckets))) }

// bucketOf returns the index of the bucket for hash. The shard must not be empty.
func (sh *shard) bucketOf(hash uint64) int {
	return int(hash << shardBits >> (64 - sh.bucketBits()))
}

// bucket returns the first entry in the bucket for hash, or the zero entry.
func (ks *keyspace) bucket(hash uint64) entry { return ks.entry(ks.head(hash)) }

func (ks *keyspace) head(hash uint64) slab.Ref {
	if ks.len == 0 {
		return 0
	}
	sh := &ks.table.shards[shardOf(hash)]
	if sh.len == 0 {
		return 0
	}
	return sh.buckets[sh.bucketOf(hash)]
}

func (ks *keyspace) find(hash uint64, key []byte) entry {
	e := ks.bucket(hash)
	for e.header != nil && (e.hash != hash || e.key() != string(key)) {
		e = ks.entry(e.next)
	}
	return e
}

func (ks *keyspace) findVersion(hash, version uint64) entry {
	e := ks.bucket(hash)
	for e.header != nil && (e.hash != hash || e.version != version) {
		e = ks.entry(e.next)
	}
	return e
}

// link adds an entry to the table, and grows the shard if its load factor exceeds 1. The key must
// not exist in ks.
func (ks *keyspace) link(e entry) {
	if ks.table == nil {
		ks.table = new(table)
		ks.timers = ttl.New(func(ref slab.Ref) *ttl.Timer { return &ks.entry(ref).timer })
	}
	i := shardOf(e.hash)
	sh := &ks.table.shards[i]
	if sh.len++; sh.len > len(sh.buckets) {
		ks.resize(sh, max(1, 2*len(sh.buckets)))
	}
	sh.push(e)
	e.linked = true
	ks.table.occupied[i/groupSize] |= 1 << (i % groupSize)
	ks.table.groupLen[i/groupSize]++
	ks.len++
	ks.maxVersion = max(ks.maxVersion, e.version)
	ks.count(e, 1)
	ks.arm(e)
}

// unlink removes an entry from the table without freeing it, and shrinks the shard if its load
// factor falls below 1/4.
func (ks *keyspace) unlink(e entry) {
	i := shardOf(e.hash)
	sh := &ks.table.shards[i]
	ks.beforeChange(e)
	ks.count(e, -1)
	ks.timers.Disarm(e.ref)
	*ks.linkTo(e) = e.next
	e.next, e.linked = 0, false
	switch sh.len--; {
	case sh.len == 0:
		sh.buckets = nil
		ks.table.occupied[i/groupSize] &^= 1 << (i % groupSize)
	case sh.len < len(sh.buckets)/4:
		ks.resize(sh, len(sh.buckets)/2)
	}
	ks.table.groupLen[i/groupSize]--
	ks.len--
}

// linkTo returns the bucket head or next field that refers to a linked entry.
func (ks *keyspace) linkTo(e entry) *slab.Ref {
	sh := &ks.table.shards[shardOf(e.hash)]
	link := &sh.buckets[sh.bucketOf(e.hash)]
	for *link != e.ref {
		link = &ks.entry(*link).next
	}
	return link
}

// assign replaces the state of a linked entry. It does not free the old value.
func (ks *keyspace) assign(e entry, st state) {
	ks.beforeChange(e)
	ks.count(e, -1)
	rearm := st.expireTime != e.expireTime || st.value.hasTTLs() || e.value.hasTTLs()
	e.state = st
	ks.maxVersion = max(ks.maxVersion, st.version)
	ks.count(e, 1)
	if rearm {
		ks.arm(e)
	}
}

// arm sets an entry's timer to the entry's next expire time.
func (ks *keyspace) arm(e entry) {
	if expiry := e.nextExpiry(); expiry != 0 {
		ks.timers.Arm(e.ref, expiry)
	} else {
		ks.timers.Disarm(e.ref)
	}
}

// count adds an entry to the keyspace's sums if sign is 1, and subtracts it if sign is -1.
func (ks *keyspace) count(e entry, sign int) {
	size := e.size()
	ks.used.add(size, int64(sign))
	ks.total.add(size, int64(sign))
	ks.digest += uint64(sign) * e.digest()
	if e.value.hasTTLs() {
		ks.table.subexpiring += sign
	}
	if e.expireTime != 0 {
		i := shardOf(e.hash)
		ks.expiring += sign
		ks.table.shards[i].expiring += sign
		ks.table.groupExpiring[i/groupSize] += sign
	}
}

// removal returns the highest version of any key removed from a shard, or 0.
func (ks *keyspace) removal(shard int) uint64 {
	if ks.removals.versions == nil {
		return 0
	}
	return ks.removals.versions[shard]
}

// setRemoval records the highest version of any key removed from a shard.
func (ks *keyspace) setRemoval(shard int, op uint64) {
	r := &ks.removals
	switch {
	case r.versions == nil:
		r.versions = make([]uint64, shardCount)
	case r.shared:
		r.versions = append([]uint64(nil), r.versions...)
	}
	r.shared = false
	r.digest += removalDigest(shard, op) - removalDigest(shard, r.versions[shard])
	r.versions[shard] = op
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

// push adds an entry to the front of its bucket.
func (sh *shard) push(e entry) {
	head := &sh.buckets[sh.bucketOf(e.hash)]
	e.next, *head = *head, e.ref
}

func (ks *keyspace) resize(sh *shard, buckets int) {
	old := sh.buckets
	sh.buckets = make([]slab.Ref, buckets)
	for _, ref := range old {
		for ref != 0 {
			e := ks.entry(ref)
			ref = e.next
			sh.push(e)
		}
	}
}
