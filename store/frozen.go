package store

import (
	"errors"
	"math"
	"math/bits"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/collection"
)

// Record is one key of a frozen view. It remains valid after the view is released.
type Record struct {
	DB         int
	Key        string
	Value      Value
	ExpireTime int64
	Version    uint64
}

// Live reports whether the key exists at the given time (ms). It returns false if the key has
// expired or all of its fields have.
func (r *Record) Live(now int64) bool {
	if r.ExpireTime != 0 && r.ExpireTime <= now {
		return false
	}
	return !r.Value.hasTTLs || r.Value.nextFieldExpiry() > now || r.Value.withoutExpired(now, 0).elements > 0
}

// ExtendTTLs returns a copy of the record in which all expire times are postponed by the given
// number of milliseconds. Fields that have already expired at time now are omitted. seed must be
// the result of System.ValueSeed.
func (r Record) ExtendTTLs(now, by int64, seed uint64) Record {
	later := func(expireTime int64) int64 {
		if expireTime == 0 {
			return 0
		}
		return min(expireTime, math.MaxInt64-by) + by
	}
	r.ExpireTime = later(r.ExpireTime)
	if !r.Value.hasTTLs {
		return r
	}
	before, after := collection.HashOf(r.Value.withoutExpired(now, seed).Body(), seed), collection.HashOf(collection.Body{}, seed)
	after.Load(func(yield func(collection.Field) bool) {
		for f := range before.All() {
			f.ExpireTime = later(f.ExpireTime)
			if !yield(f) {
				return
			}
		}
	})
	r.Value = CollectionValue(TypeHash, after.Body())
	return r
}

// DBMeta is a database's state apart from its keys. Snapshots must include it.
type DBMeta struct {
	Epoch uint64
	// Removals holds, for each shard, the highest version of any removed key. Trailing zeros are
	// omitted.
	Removals []uint64
}

// Frozen is a point-in-time view of the entire store. A reader of the view holds the store's lock
// only while copying a few hundred keys at a time. A Frozen is not safe for concurrent use and must
// be released.
type Frozen struct {
	store   *Store
	system  System
	seeds   seeds
	digest  uint64
	now     int64
	waiters []*Waiter
	dbs     []*frozenDB // indexed by database
	user    *acl.User   // most recent result of the User method

	unloaded bool
}

// frozenDB is the frozen view of one database. The store's lock guards the "next" and "copies"
// fields. The view's goroutine modifies them under the shared lock, and writers modify them under
// the exclusive lock.
type frozenDB struct {
	number   uint64 // sequence number of the freeze
	keys     *keyspace
	len      int
	epoch    uint64
	removals []uint64 // shared with the keyspace, so it must not be modified
	used     bool     // Each has been called

	next   int              // first chunk that Each has not read
	copies map[int][]record // old contents of chunks that changed before Each read them
}

// chunks divides a keyspace into hash ranges, each within one shard. Copy-on-write for frozen views
// works one chunk at a time, so the cost of a write barely depends on the number of keys.
type chunks struct {
	bits int // number of hash bits that select a chunk
	// copiedAt holds, for each chunk, the number of the latest freeze that preceded a change to the
	// chunk. Views with that number or a lower one already have a copy of the chunk if they need
	// it.
	copiedAt []uint64
}

// chunkLen caps the average number of keys per chunk, as long as there are at most 16 million keys.
const chunkLen = 256

func newChunks(n int) chunks {
	p := chunks{bits: shardBits + min(bits.Len(uint(n/(shardCount*chunkLen))), 4)}
	p.copiedAt = make([]uint64, 1<<p.bits)
	return p
}

func (p *chunks) of(hash uint64) int { return int(hash >> (64 - p.bits)) }

type record struct {
	key        string
	value      Value
	expireTime int64
	version    uint64
}

// Freeze returns a view of the current state. It holds the exclusive lock for a time that does not
// depend on the number of keys. Several views may exist at once.
func (s *Store) Freeze() *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.freeze()
}

func (s *Store) freeze() *Frozen {
	s.freezes++
	f := &Frozen{store: s, system: s.sys, seeds: s.seeds, digest: s.digestLocked(), now: s.sys.Timestamp, waiters: s.waiters.list(), dbs: make([]*frozenDB, len(s.dbs))}
	f.unloaded = s.Unloaded()
	for i := range s.dbs {
		keys := s.dbs[i].keys
		f.dbs[i] = &frozenDB{
			number: s.freezes, keys: keys, len: keys.len, epoch: s.dbs[i].epoch, removals: keys.removals,
		}
		keys.removalsShared = keys.removals != nil
		if keys.len == 0 {
			continue
		}
		if len(keys.views) == 0 {
			keys.chunks = newChunks(keys.len)
		}
		keys.views = append(keys.views, f.dbs[i])
	}
	return f
}

// System returns the system state as of the freeze.
func (f *Frozen) System() System { return f.system }

// Now returns the cluster time (ms) that readers of the view use to filter out expired keys. It is
// the latest applied timestamp, unless AdvanceTo has set a later time.
func (f *Frozen) Now() int64 { return f.now }

// AdvanceTo sets the view's time to now, unless that would move it backward. It returns f.
func (f *Frozen) AdvanceTo(now int64) *Frozen {
	f.now = max(f.now, now)
	return f
}

// Digest returns the store's digest as of the freeze.
func (f *Frozen) Digest() uint64 { return f.digest }

// Databases returns the number of databases.
func (f *Frozen) Databases() int { return len(f.dbs) }

// Len returns the number of keys in database db.
func (f *Frozen) Len(db int) int { return f.dbs[db].len }

// DBMeta returns the metadata of database db.
func (f *Frozen) DBMeta(db int) DBMeta {
	part := f.dbs[db]
	n := len(part.removals)
	for n > 0 && part.removals[n-1] == 0 {
		n--
	}
	return DBMeta{Epoch: part.epoch, Removals: slices.Clone(part.removals[:n])}
}

var errUsed = errors.New("store: this database has already been read from the frozen view")

// Each calls fn for every key in database db, in hash order, without holding the lock. It stops at
// the first error from fn and returns that error. Because it frees the keys as it goes, Each can be
// called only once per database.
func (f *Frozen) Each(db int, fn func(rec Record) error) error {
	part := f.dbs[db]
	if part.used {
		return errUsed
	}
	part.used = true
	if part.len == 0 {
		return nil
	}
	var batch []record
	for done := false; !done; {
		batch, done = f.readChunk(part, batch[:0])
		for i := range batch {
			r := &batch[i]
			err := fn(Record{DB: db, Key: r.key, Value: r.value, ExpireTime: r.expireTime, Version: r.version})
			if err != nil {
				return err
			}
		}
		clear(batch) // do not retain the values
	}
	return nil
}

// readChunk appends the records of the next non-empty chunk to batch and reports whether that chunk
// was the last.
func (f *Frozen) readChunk(part *frozenDB, batch []record) (records []record, done bool) {
	f.store.mu.RLock()
	defer f.store.mu.RUnlock()
	copiedAt := part.keys.chunks.copiedAt
	for part.next < len(copiedAt) && len(batch) == 0 {
		i := part.next
		part.next++
		if copiedAt[i] < part.number { // unchanged since the freeze
			batch = part.keys.appendRecords(batch, i)
		} else if copied, ok := part.copies[i]; ok {
			batch = append(batch, copied...)
			delete(part.copies, i)
		}
	}
	return batch, part.next == len(copiedAt)
}

// Release frees the view. It is idempotent and briefly takes the exclusive lock.
func (f *Frozen) Release() {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	for _, part := range f.dbs {
		keys := part.keys
		keys.views = slices.DeleteFunc(keys.views, func(p *frozenDB) bool { return p == part })
		part.copies, part.used = nil, true
		if len(keys.views) == 0 {
			keys.chunks = chunks{}
		}
	}
}

// beforeChange must be called before the key with this hash changes. It copies the key's chunk for
// the views that have not yet read that chunk.
func (ks *keyspace) beforeChange(hash uint64) {
	if len(ks.views) != 0 {
		ks.copyChunk(ks.chunks.of(hash))
	}
}

func (ks *keyspace) copyChunk(i int) {
	copiedAt := &ks.chunks.copiedAt[i]
	var copied []record
	for _, part := range ks.views {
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
	*copiedAt = ks.views[len(ks.views)-1].number
}

// appendRecords appends copies of the entries in chunk i to dst, in hash order.
func (ks *keyspace) appendRecords(dst []record, i int) []record {
	rest := 64 - ks.chunks.bits
	first := uint64(i) << rest
	sh := &ks.table.shards[shardOf(first)]
	if sh.len == 0 {
		return dst
	}
	from, to := sh.bucketOf(first), sh.bucketOf(first|(1<<rest-1))+1
	dst = slices.Grow(dst, to-from)
	var buf [16]*Entry
	for b := from; b < to; b++ {
		for _, e := range sh.inOrder(buf[:0], b, b+1) {
			if ks.chunks.of(e.hash) == i { // a bucket may span several chunks
				dst = append(dst, record{key: e.key, value: e.value.clipped(), expireTime: e.expireTime, version: e.version})
			}
		}
	}
	return dst
}
