package store

import (
	"errors"
	"math"
	"math/bits"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/collection"
)

// Record is one key of a frozen view. It stays valid.
type Record struct {
	DB       int
	Key      string
	Value    Value
	Deadline int64
	Version  uint64
}

// Live reports whether the key is there at now, ms: it has not expired, nor have all of its fields.
func (r *Record) Live(now int64) bool {
	if r.Deadline != 0 && r.Deadline <= now {
		return false
	}
	return !r.Value.timed || r.Value.due() > now || r.Value.without(now, 0).elements > 0
}

// Later returns the record without the fields that are due at now, ms, and with all deadlines so many ms
// later. seed is the state's System.ValueSeed.
func (r Record) Later(now, by int64, seed uint64) Record {
	later := func(deadline int64) int64 {
		if deadline == 0 {
			return 0
		}
		return min(deadline, math.MaxInt64-by) + by
	}
	r.Deadline = later(r.Deadline)
	if !r.Value.timed {
		return r
	}
	before, after := collection.HashOf(r.Value.without(now, seed).Body(), seed), collection.HashOf(collection.Body{}, seed)
	after.Load(func(yield func(collection.Field) bool) {
		for f := range before.All() {
			f.Deadline = later(f.Deadline)
			if !yield(f) {
				return
			}
		}
	})
	r.Value = CollectionValue(TypeHash, after.Body())
	return r
}

// Side is the state of a database beside its keys. A snapshot must contain it.
type Side struct {
	Epoch uint64
	// Removals has the youngest version that was removed, by shard; trailing zeros left out.
	Removals []uint64
}

// Frozen is a view of the whole store at the instant of Freeze. Reading it takes the store's
// lock only to copy some hundred keys at a time. It is for one goroutine, which must release it.
type Frozen struct {
	store   *Store
	system  System
	seeds   seeds
	digest  uint64
	now     int64
	waiters []*Waiter
	parts   []*frozenPart // by database
	user    *acl.User     // the last result of User

	unloaded bool
}

// frozenPart is the view of one database. The store's lock guards the fields from next on:
// the view's goroutine changes them under the shared lock, changes of the keyspace do so
// under the exclusive one.
type frozenPart struct {
	number   uint64 // of the freeze
	keys     *keyspace
	len      int
	epoch    uint64
	removals []uint64 // read only
	used     bool     // Each was called

	next   int              // the first piece that Each has not read
	copies map[int][]record // the old contents of pieces that changed before Each has read them
}

// pieces are ranges of hashes, each within a shard. What changes under a view is copied for it piece by piece: so a
// change costs about the same, however many keys there are.
type pieces struct {
	bits int // of the hash that number a piece
	// copiedAt has, by piece, the number of the youngest freeze that needs no copy any more: the piece has changed
	// since, and was copied for the views that needed it.
	copiedAt []uint64
}

// pieceLen is how many keys a piece has at most on average, up to 16 million keys.
const pieceLen = 256

// piecesFor divides a keyspace with n keys.
func piecesFor(n int) pieces {
	p := pieces{bits: shardBits + min(bits.Len(uint(n/(shardCount*pieceLen))), 4)}
	p.copiedAt = make([]uint64, 1<<p.bits)
	return p
}

// of is the piece that has the keys of this hash.
func (p *pieces) of(hash uint64) int { return int(hash >> (64 - p.bits)) }

// record is the copy of an entry.
type record struct {
	key      string
	value    Value
	deadline int64
	version  uint64
}

// Freeze returns a view of the present state. It takes the exclusive lock for a time that does
// not depend on the number of keys. Several views may exist at the same time.
func (s *Store) Freeze() *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.freeze()
}

func (s *Store) freeze() *Frozen {
	s.freezes++
	f := &Frozen{store: s, system: s.sys, seeds: s.seeds, digest: s.digestLocked(), now: s.sys.Stamp, waiters: s.waiters.list(), parts: make([]*frozenPart, len(s.dbs))}
	f.unloaded = s.Unloaded()
	for i := range s.dbs {
		keys := s.dbs[i].keys
		f.parts[i] = &frozenPart{
			number: s.freezes, keys: keys, len: keys.len, epoch: s.dbs[i].epoch, removals: keys.removals,
		}
		keys.removalsShared = keys.removals != nil
		if keys.len == 0 {
			continue
		}
		if len(keys.parts) == 0 {
			keys.pieces = piecesFor(keys.len)
		}
		keys.parts = append(keys.parts, f.parts[i])
	}
	return f
}

// System is the system state at the freeze.
func (f *Frozen) System() System { return f.system }

// Now is the instant by which a listing leaves out expired keys, ms of cluster time: the
// largest applied stamp, unless At has set a later one.
func (f *Frozen) Now() int64 { return f.now }

// At sets Now to a later instant and returns f.
func (f *Frozen) At(now int64) *Frozen {
	f.now = max(f.now, now)
	return f
}

// Digest is the digest of the store at the freeze.
func (f *Frozen) Digest() uint64 { return f.digest }

// Databases is how many databases there were at the freeze.
func (f *Frozen) Databases() int { return len(f.parts) }

// Len is the number of keys of database db at the freeze.
func (f *Frozen) Len(db int) int { return f.parts[db].len }

// Side is the side state of database db at the freeze.
func (f *Frozen) Side(db int) Side {
	part := f.parts[db]
	n := len(part.removals)
	for n > 0 && part.removals[n-1] == 0 {
		n--
	}
	return Side{Epoch: part.epoch, Removals: slices.Clone(part.removals[:n])}
}

var errUsed = errors.New("store: a frozen view returns the keys of a database only once")

// Each calls fn with every key of database db, in the order of the keyed hash and outside the
// lock. It stops at the first error of fn and returns it. It frees what it has read, so it
// works once for each database.
func (f *Frozen) Each(db int, fn func(rec Record) error) error {
	part := f.parts[db]
	if part.used {
		return errUsed
	}
	part.used = true
	if part.len == 0 {
		return nil
	}
	var batch []record
	for done := false; !done; {
		batch, done = f.take(part, batch[:0])
		for i := range batch {
			r := &batch[i]
			err := fn(Record{DB: db, Key: r.key, Value: r.value, Deadline: r.deadline, Version: r.version})
			if err != nil {
				return err
			}
		}
		clear(batch) // hold no value longer than needed
	}
	return nil
}

// take appends the records of the next piece with keys to batch, and reports whether it was
// the last.
func (f *Frozen) take(part *frozenPart, batch []record) (records []record, done bool) {
	f.store.mu.RLock()
	defer f.store.mu.RUnlock()
	copiedAt := part.keys.pieces.copiedAt
	for part.next < len(copiedAt) && len(batch) == 0 {
		i := part.next
		part.next++
		if copiedAt[i] < part.number { // unchanged since
			batch = part.keys.appendRecords(batch, i)
		} else if copied, ok := part.copies[i]; ok {
			batch = append(batch, copied...)
			delete(part.copies, i)
		}
	}
	return batch, part.next == len(copiedAt)
}

// Release ends the view. It may be called again. It takes the exclusive lock for a moment.
func (f *Frozen) Release() {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	for _, part := range f.parts {
		keys := part.keys
		keys.parts = slices.DeleteFunc(keys.parts, func(p *frozenPart) bool { return p == part })
		part.copies, part.used = nil, true
		if len(keys.parts) == 0 {
			keys.pieces = pieces{}
		}
	}
}

// beforeChange copies the piece with the keys of this hash, which is about to change, for the views that still need it.
func (ks *keyspace) beforeChange(hash uint64) {
	if len(ks.parts) != 0 {
		ks.copyPiece(ks.pieces.of(hash))
	}
}

func (ks *keyspace) copyPiece(i int) {
	copiedAt := &ks.pieces.copiedAt[i]
	var copied []record
	for _, part := range ks.parts {
		if part.number <= *copiedAt || i < part.next {
			continue
		}
		if copied == nil {
			if copied = ks.appendRecords(nil, i); len(copied) == 0 {
				break
			}
		}
		if part.copies == nil {
			part.copies = make(map[int][]record)
		}
		part.copies[i] = copied
	}
	*copiedAt = ks.parts[len(ks.parts)-1].number
}

// appendRecords copies the entries of piece i in order.
func (ks *keyspace) appendRecords(dst []record, i int) []record {
	rest := 64 - ks.pieces.bits
	first := uint64(i) << rest
	sh := &ks.table.shards[shardOf(first)]
	if sh.len == 0 {
		return dst
	}
	from, to := sh.bucketOf(first), sh.bucketOf(first|(1<<rest-1))+1
	dst = slices.Grow(dst, to-from)
	var room [16]*Entry
	for b := from; b < to; b++ {
		for _, e := range sh.inOrder(room[:0], b, b+1) {
			if ks.pieces.of(e.hash) == i { // a bucket may be larger than a piece
				dst = append(dst, record{key: e.key, value: e.value.clipped(), deadline: e.deadline, version: e.version})
			}
		}
	}
	return dst
}
