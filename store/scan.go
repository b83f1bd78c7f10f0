package store

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/holdfast/holdfast/internal/sys/slab"
)

// Keys are ordered by hash, then bytewise. Scan and Random depend only on this order, so all nodes
// get the same results inside Update. They must not depend on table sizes, which reflect a node's
// insertion history.

// A cursor consists of the top cursorBits bits of the smallest hash that has not been visited yet.
const (
	cursorBits = 44
	cursorEnd  = uint64(1) << cursorBits
)

// minScan is the number of entries after which Scan stops at an expired one, which bounds the
// number of keys that one call removes inside Update.
const minScan = 10_000

// position returns the cursor that points to the entry.
func (e entry) position() uint64 { return e.hash >> (64 - cursorBits) }

// Scan calls fn for the selected database's live entries in hash order, starting at the cursor. It
// returns the next cursor, or 0 at the end. The count specifies how many entries to visit,
// including expired ones; Scan visits more if several entries share a cursor. After 10,000 entries,
// it also stops at an expired one or at the work limit. The cost is O(count).
//
// Cursors are stateless and less than 2^44. They are valid on every node with the same hash seed,
// regardless of inserts and removals. A key that exists throughout an iteration is visited exactly
// once. Inside Update, fn may make any change within the current command; Scan skips the entries
// that fn has removed.
func (r *Reader) Scan(cursor uint64, count int, fn func(e *Entry)) uint64 {
	count = max(count, 1)
	var buf [16]entry
	bucket := buf[:0]
	seen, last := 0, cursorEnd
	for cursor < cursorEnd {
		keys := r.keys()
		if keys.len == 0 {
			break
		}
		from := cursor
		bucket, cursor = keys.bucketAt(bucket[:0], cursor)
		for _, e := range bucket {
			if e.position() < from || !e.linked { // already visited, or removed by fn
				continue
			}
			if (seen >= count || seen >= minScan && (e.anyExpired(r.now) || r.Left() < 0)) && e.position() != last {
				return e.position()
			}
			seen, last = seen+1, e.position()
			r.SpendTime(scanWork)
			if e := r.live(e); e != nil {
				fn(e)
			}
		}
	}
	return 0
}

// bucketAt appends the entries of the bucket that covers pos to dst, in hash order. If pos falls in
// an empty shard, it uses the first bucket of the next non-empty shard. It returns the position at
// which the bucket ends, or cursorEnd for the last bucket. The keyspace must not be empty.
func (ks *keyspace) bucketAt(dst []entry, pos uint64) ([]entry, uint64) {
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
	width := cursorBits - shardBits - sh.bucketBits() // bucket width in cursor bits
	return ks.inOrder(dst, sh.buckets[b:b+1]), (pos>>width + 1) << width
}

// inOrder appends the entries of consecutive buckets to dst, in order.
func (ks *keyspace) inOrder(dst []entry, buckets []slab.Ref) []entry {
	for _, head := range buckets {
		first := len(dst)
		for e := ks.entry(head); e.header != nil; e = ks.entry(e.next) {
			dst = append(dst, e)
		}
		if len(dst)-first > 1 {
			slices.SortFunc(dst[first:], compareEntries)
		}
	}
	return dst
}

func compareEntries(a, b entry) int {
	if a.hash != b.hash {
		return cmp.Compare(a.hash, b.hash)
	}
	return cmp.Compare(a.key(), b.key())
}

const (
	randomTries = 100 // number of expired keys that Random picks before it falls back to a scan
	randomScan  = 512 // number of entries visited by Random's fallback scan
)

// Random returns a live entry selected by rnd, or nil if there is none. The distribution is roughly
// uniform, and every node selects the same entry for the same state and rnd. If nearly all keys
// have expired but are awaiting removal, Random has to search for a live one. Inside View, it gives
// up and returns nil after half of the remaining work. Inside Update, it continues until the
// request exceeds its work limit, except that apply level 1 gives up after about a thousand keys.
func (r *Reader) Random(rnd uint64) *Entry {
	for range randomTries {
		keys := r.keys()
		if keys.len == 0 {
			return nil
		}
		if e := r.live(keys.random(rnd)); e != nil {
			return e
		}
		rnd = mix(rnd)
	}

	if r.tx != nil && r.Level() >= 2 {
		start := rnd >> (64 - cursorBits)
		if e := r.firstLive(start, cursorEnd); e != nil {
			return e
		}
		return r.firstLive(0, start)
	}

	var found *Entry
	keep := func(e *Entry) { found = e }
	r.Scan(rnd>>(64-cursorBits), randomScan, keep)
	if found != nil {
		return found
	}

	// A trial runs out of work instead of giving up, so that it is repeated with the full limit.
	reserve := r.Left() / 2
	if r.IsTrial() {
		reserve = 0
	}
	cursor := r.Scan(0, randomScan, keep)
	for r.tx == nil && found == nil && cursor != 0 && r.Left() >= reserve {
		cursor = r.Scan(cursor, randomScan, keep)
	}
	return found
}

// firstLive returns the first live entry whose position is in [from, to), or nil if there is none
// or the work runs out. Unlike Scan, it leaves expired keys in place, because removing millions of
// them in one request would exceed its memory limit.
func (r *Reader) firstLive(from, to uint64) *Entry {
	var buf [16]entry
	bucket := buf[:0]
	for from < to && r.keys().len > 0 {
		start := from
		bucket, from = r.keys().bucketAt(bucket[:0], start)
		bucket = slices.DeleteFunc(bucket, func(e entry) bool { return e.position() < start || e.position() >= to })

		for _, e := range bucket {
			r.SpendTime(scanWork)
			if r.Left() < 0 {
				return nil
			}
			if e.expired(r.now) && r.expired(e) {
				continue
			}
			if found := r.live(e); found != nil { // nil if all fields of a hash have expired
				return found
			}
		}
	}
	return nil
}

// random selects an entry. The keyspace must not be empty.
func (ks *keyspace) random(rnd uint64) entry {
	sh := ks.table.randomShard(rnd, ks.len, &ks.table.groupLen, func(sh *shard) int { return sh.len })
	return ks.randomIn(sh, mix(rnd))
}

// randomShard selects a shard with probability proportional to its key count. total is the overall
// key count, groups holds the count for each group of shards, and count returns the count for one
// shard.
func (t *table) randomShard(rnd uint64, total int, groups *[shardCount / groupSize]int, count func(sh *shard) int) *shard {
	rank, _ := bits.Mul64(rnd, uint64(total))
	left, group := int(rank), 0
	for left >= groups[group] {
		left -= groups[group]
		group++
	}
	i := group * groupSize
	for left >= count(&t.shards[i]) {
		left -= count(&t.shards[i])
		i++
	}
	return &t.shards[i]
}

// randomDepth is the number of entries per stripe that randomIn can select from. Only one
// stripe in a million has more entries.
const randomDepth = 8

// randomIn selects an entry by rejection sampling. It divides a shard into stripes, which are equal
// hash ranges, and picks a stripe and an index within it until it hits an entry. The number of
// stripes is the number of keys rounded up to a power of two, so a stripe consists of whole
// buckets.
func (ks *keyspace) randomIn(sh *shard, rnd uint64) entry {
	var stripe [2 * randomDepth]entry
	perStripe := len(sh.buckets) >> bits.Len(uint(sh.len-1))
	depth := uint64(min(sh.len, randomDepth))
	for ; ; rnd += golden {
		pick := mix(rnd)
		at := int(pick>>32) & (len(sh.buckets)/perStripe - 1) * perStripe
		entries := ks.inOrder(stripe[:0], sh.buckets[at:at+perStripe])
		if n, _ := bits.Mul64(pick<<32, depth); int(n) < len(entries) {
			return entries[n]
		}
	}
}

// randomExpiring selects a key with a TTL, roughly uniformly. The keyspace must have at least one
// such key. Unlike the random method, it depends on table sizes. The second result is the number of
// buckets visited, all of which are in one shard.
func (ks *keyspace) randomExpiring(rnd uint64) (found entry, steps int) {
	sh := ks.table.randomShard(rnd, ks.expiring, &ks.table.groupExpiring, func(sh *shard) int { return sh.expiring })
	// Starting at a random bucket, find the first one that has keys with a TTL, and pick one of
	// them.
	rnd = mix(rnd)
	for at := int(rnd >> 32); found.header == nil; at++ {
		seen := uint64(0)
		for e := ks.entry(sh.buckets[at&(len(sh.buckets)-1)]); e.header != nil; e = ks.entry(e.next) {
			if e.expireTime == 0 {
				continue
			}
			if seen++; mix(rnd+seen)%seen == 0 { // reservoir sampling
				found = e
			}
		}
		steps++
	}
	return found, steps
}
