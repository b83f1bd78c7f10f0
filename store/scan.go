package store

import (
	"cmp"
	"math/bits"
	"slices"
)

// Keys are ordered by hash, then by their bytes. Scan and Random depend on this order only, not
// on the sizes of tables: those follow from earlier inserts, and inside Update all nodes must
// get the same result.

// A cursor is the top bits of the smallest hash that is still to be visited.
const (
	cursorBits = 44
	cursorEnd  = uint64(1) << cursorBits
)

// position is the cursor at which an entry stands.
func (e *Entry) position() uint64 { return e.hash >> (64 - cursorBits) }

// Scan calls fn with the live entries of the selected database from cursor on, in the order of
// the keyed hash. It returns the cursor for the next call, 0 at the end. It visits count
// entries, expired ones included, and more if several share a cursor. The cost is O(count).
//
// Cursors are below 2^44, hold no state, and mean the same on every node with the same hash
// seed, whatever was inserted or removed: an iteration visits a key that exists from its first
// call to its last exactly once. Inside Update fn may change anything; Scan skips the entries
// that fn has removed.
func (r *Reader) Scan(cursor uint64, count int, fn func(e *Entry)) uint64 {
	count = max(count, 1)
	bucket := r.scratch[:0]
	r.scratch = nil // fn may scan too
	defer func() {
		clear(bucket[:cap(bucket)]) // hold no entry
		r.scratch = bucket[:0]
	}()
	seen, last := 0, cursorEnd
	for cursor < cursorEnd {
		keys := r.keys()
		if keys.len == 0 {
			break
		}
		from := cursor
		bucket, cursor = keys.bucketAt(bucket[:0], cursor)
		for _, e := range bucket {
			if e.position() < from || e.home == nil { // visited before, or removed by fn
				continue
			}
			if seen >= count && e.position() != last {
				return e.position()
			}
			seen, last = seen+1, e.position()
			r.SpendTime(scanWork)
			if r.expired(e) {
				e = r.meetDue(e)
			}
			if e != nil {
				fn(e)
			}
		}
	}
	return 0
}

// bucketAt appends the entries of the bucket that covers the position to dst, in order. If that
// shard has no keys, it takes the first bucket of the next shard with keys. It returns the
// position where the bucket ends, cursorEnd for the last. The keyspace must have keys.
func (ks *keyspace) bucketAt(dst []*Entry, pos uint64) ([]*Entry, uint64) {
	at := int(pos >> (cursorBits - shardBits))
	i := ks.nextOccupied(at)
	if i == shardCount {
		return dst, cursorEnd
	}
	if i != at {
		pos = uint64(i) << (cursorBits - shardBits)
	}
	sh := &ks.table.shards[i]
	b := sh.bucketOf(pos << (64 - cursorBits))
	width := cursorBits - shardBits - sh.bucketBits() // of a bucket, in bits of the position
	return sh.inOrder(dst, b, b+1), (pos>>width + 1) << width
}

// inOrder appends the entries of the buckets in [from, to) to dst, in order.
func (sh *shard) inOrder(dst []*Entry, from, to int) []*Entry {
	for _, e := range sh.buckets[from:to] {
		first := len(dst)
		for ; e != nil; e = e.next {
			dst = append(dst, e)
		}
		if len(dst)-first > 1 {
			slices.SortFunc(dst[first:], compareEntries)
		}
	}
	return dst
}

// compareEntries is the order of the keys.
func compareEntries(a, b *Entry) int {
	return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.key, b.key))
}

const (
	randomTries = 100 // expired keys that Random draws before it scans for a live one
	randomScan  = 512 // entries that it scans then
)

// Random returns a live entry chosen by rnd, or nil if there is none. All are about equally
// likely, and every node chooses the same one for the same state and rnd. The expected cost is
// O(1): among hundreds of expired keys that wait for their removal it may return nil.
func (r *Reader) Random(rnd uint64) *Entry {
	for range randomTries {
		keys := r.keys()
		if keys.len == 0 {
			return nil
		}
		e := keys.random(rnd)
		if r.expired(e) {
			e = r.meetDue(e)
		}
		if e != nil {
			return e
		}
		rnd = mix(rnd)
	}
	var found *Entry
	keep := func(e *Entry) { found = e }
	if r.Scan(rnd>>(64-cursorBits), randomScan, keep); found == nil {
		r.Scan(0, randomScan, keep)
	}
	return found
}

// random chooses an entry. The keyspace must have keys.
func (ks *keyspace) random(rnd uint64) *Entry {
	sh := ks.table.draw(rnd, ks.len, &ks.table.groupLen, func(sh *shard) int { return sh.len })
	return sh.random(mix(rnd))
}

// draw chooses a shard, each as likely as it has keys. There are all of these, groups has how many are
// in groupSize shards, and in says how many are in one.
func (t *table) draw(rnd uint64, all int, groups *[shardCount / groupSize]int, in func(sh *shard) int) *shard {
	rank, _ := bits.Mul64(rnd, uint64(all))
	left, group := int(rank), 0
	for left >= groups[group] {
		left -= groups[group]
		group++
	}
	i := group * groupSize
	for left >= in(&t.shards[i]) {
		left -= in(&t.shards[i])
		i++
	}
	return &t.shards[i]
}

// randomDepth is how many entries of a stripe can be chosen. One stripe in a million has more.
const randomDepth = 8

// random draws places until it finds one with an entry. A place is a stripe of hashes and a
// number within it. There are as many stripes as keys, rounded up to a power of two, so a
// stripe is one or more whole buckets.
func (sh *shard) random(rnd uint64) *Entry {
	var stripe [2 * randomDepth]*Entry
	perStripe := len(sh.buckets) >> bits.Len(uint(sh.len-1))
	depth := uint64(min(sh.len, randomDepth))
	for ; ; rnd += golden {
		draw := mix(rnd)
		at := int(draw>>32) & (len(sh.buckets)/perStripe - 1) * perStripe
		entries := sh.inOrder(stripe[:0], at, at+perStripe)
		if n, _ := bits.Mul64(draw<<32, depth); int(n) < len(entries) {
			return entries[n]
		}
	}
}

// randomExpiring chooses one of the keys with a deadline; there must be some. All are about equally
// likely. Unlike random, the choice depends on the sizes of the tables. steps is how many places it
// has looked at: at most those of one shard, if few of its keys have a deadline.
func (ks *keyspace) randomExpiring(rnd uint64) (e *Entry, steps int) {
	sh := ks.table.draw(rnd, ks.expiring, &ks.table.groupExpiring, func(sh *shard) int { return sh.expiring })
	return sh.randomExpiring(mix(rnd))
}

// randomExpiring begins at a random bucket and takes any key with a deadline of the first one that
// has some.
func (sh *shard) randomExpiring(rnd uint64) (found *Entry, steps int) {
	for at := int(rnd >> 32); found == nil; at++ {
		met := uint64(0)
		for e := sh.buckets[at&(len(sh.buckets)-1)]; e != nil; e = e.next {
			if e.deadline == 0 {
				continue
			}
			if met++; mix(rnd+met)%met == 0 { // each of them with the same chance
				found = e
			}
		}
		steps++
	}
	return found, steps
}
