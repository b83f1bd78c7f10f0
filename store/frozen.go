package store

import (
	"cmp"
	"errors"
	"math"
	"math/bits"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Record is one key of a frozen view. It remains valid after the view is released.
type Record struct {
	DB         int
	Key        string
	Value      Value
	ExpireTime int64
	Version    uint64
}

// ChangedSince reports whether the key may have changed after the operation with the given number.
// It is always true for a stream, whose version does not cover its consumer groups.
func (r *Record) ChangedSince(op uint64) bool { return r.Version > op || r.Value.typ == TypeStream }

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
// only while copying a few dozen keys at a time. A Frozen is not safe for concurrent use and must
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

	sessions sessionTables
	unloaded bool
}

// frozenDB is the frozen view of one database. The store's lock guards the "next" and "saved"
// fields. The view's goroutine modifies them under the shared lock, and writers modify them under
// the exclusive lock.
type frozenDB struct {
	keys     *keyspace
	len      int
	epoch    uint64
	removals []uint64     // shared with the keyspace, so it must not be modified
	used     bool         // Each has been called
	slots    *slotmap.Set // if not nil, Each omits the keys in other hash slots

	// maxVersion is the highest version that existed at the freeze. An entry with a higher version
	// has changed since then.
	maxVersion uint64
	// The view is read one chunk at a time. A chunk is a range of hashes within one shard.
	chunkBits int              // number of hash bits that select a chunk
	next      int              // first chunk that Each has not read
	saved     map[int][]record // for each chunk, the old contents of the keys that changed before it was read
}

// chunkLen caps the average number of keys per chunk.
const chunkLen = 64

func (p *frozenDB) chunkOf(hash uint64) int { return int(hash >> (64 - p.chunkBits)) }

type record struct {
	hash       uint64
	key        string
	value      Value
	pinned     storedValue // replaces value in a saved record if the value is in a slab
	expireTime int64
	version    uint64
}

// record returns a copy of the entry, which is allocated from b. If b is nil, the value is included
// only if it determines whether the key has expired.
func (e entry) record(b *buffer) record {
	rec := record{hash: e.hash, key: e.exportKey(b), expireTime: e.expireTime, version: e.version}
	if b != nil || e.value.hasTTLs() {
		rec.value = e.keys.exportTo(b, e.value)
	}
	return rec
}

func compareRecords(a, b record) int {
	return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.key, b.key))
}

// Freeze returns a view of the current state. It holds the exclusive lock for a time that does not
// depend on the number of keys. Several views may exist at once.
func (s *Store) Freeze() *Frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.freeze()
}

func (s *Store) freeze() *Frozen {
	f := &Frozen{store: s, system: s.sys, seeds: s.seeds, digest: s.digestLocked(), now: s.sys.Timestamp, waiters: s.waiters.list(), dbs: make([]*frozenDB, len(s.dbs))}
	f.sessions, f.unloaded = s.sessions.clone(), s.Unloaded()
	for i := range s.dbs {
		keys := s.dbs[i].keys
		f.dbs[i] = &frozenDB{
			keys: keys, len: keys.len, epoch: s.dbs[i].epoch, removals: keys.removals.versions,
			maxVersion: keys.maxVersion, chunkBits: shardBits + bits.Len(uint(keys.len/(shardCount*chunkLen))),
		}
		keys.removals.shared = keys.removals.versions != nil
		if keys.len > 0 {
			keys.views = append(keys.views, f.dbs[i])
		}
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
//
// The records share a few large allocations, so retaining one also retains some of its neighbors.
func (f *Frozen) Each(db int, fn func(rec Record) error) error { return f.each(db, new(buffer), fn) }

// EachInSlots is like Each for database 0, but copies only the keys in the given hash slots.
func (f *Frozen) EachInSlots(slots slotmap.Set, fn func(rec Record) error) error {
	f.dbs[0].slots = &slots
	return f.Each(0, fn)
}

func (p *frozenDB) selects(key string) bool {
	return p.slots == nil || p.slots.Contains(slotmap.SlotOf(key))
}

// EachKey is like Each, but passes only the names of the keys that are live at the view's time. It
// is cheaper because it does not copy the values. Only one of the two can be called per database.
func (f *Frozen) EachKey(db int, fn func(key string) error) error {
	return f.each(db, nil, func(rec Record) error {
		if !rec.Live(f.now) {
			return nil
		}
		return fn(rec.Key)
	})
}

// each implements Each if copies is set, and EachKey otherwise.
func (f *Frozen) each(db int, copies *buffer, fn func(rec Record) error) error {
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
		var saved bool
		if batch, saved = f.readChunk(part, batch[:0], copies); saved {
			f.dropSaved(part, part.next-1)
		}
		done = part.next == 1<<part.chunkBits
		for i := range batch {
			r := &batch[i]
			if !part.selects(r.key) {
				continue
			}
			err := fn(Record{DB: db, Key: r.key, Value: r.value, ExpireTime: r.expireTime, Version: r.version})
			if err != nil {
				return err
			}
		}
		clear(batch) // do not retain the values
	}
	return nil
}

// readChunk appends the records of the next non-empty chunk to batch and reports whether any of
// them had been saved.
func (f *Frozen) readChunk(part *frozenDB, batch []record, copies *buffer) (records []record, saved bool) {
	f.store.mu.RLock()
	defer f.store.mu.RUnlock()
	var buf [2 * chunkLen]entry
	for ; part.next < 1<<part.chunkBits && len(batch) == 0; part.next++ {
		for _, rec := range part.saved[part.next] {
			if rec.pinned.size > 0 {
				rec.value = part.keys.exportTo(copies, rec.pinned)
			}
			batch, saved = append(batch, rec), true
		}
		// The first key is copied in any case, so that the lock is held for only one chunk.
		for _, e := range part.keys.chunk(buf[:0], part.next, part.chunkBits) {
			if e.version <= part.maxVersion && part.chunkOf(e.hash) == part.next && (len(batch) == 0 || part.selects(e.key())) {
				batch = append(batch, e.record(copies))
			}
		}
	}
	if saved {
		// A saved key still has its old version if the change was undone or affected only a
		// stream's metadata. The saved record comes first, so it is the one that is kept.
		slices.SortStableFunc(batch, compareRecords)
		batch = slices.CompactFunc(batch, func(a, b record) bool { return a.key == b.key })
	}
	return batch, saved
}

// dropSaved frees the saved records of a chunk.
func (f *Frozen) dropSaved(part *frozenDB, chunk int) {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	for _, rec := range part.saved[chunk] {
		part.keys.free(rec.pinned)
	}
	delete(part.saved, chunk)
}

// chunk appends to dst, in order, the entries of the buckets that cover the hashes whose top bits
// are i. A bucket may span several chunks.
func (ks *keyspace) chunk(dst []entry, i, bits int) []entry {
	rest := 64 - bits
	first := uint64(i) << rest
	sh := &ks.table.shards[shardOf(first)]
	if sh.len == 0 {
		return dst
	}
	return ks.inOrder(dst, sh.buckets[sh.bucketOf(first):sh.bucketOf(first|(1<<rest-1))+1])
}

// Release frees the view. It is idempotent. It takes the exclusive lock briefly, but repeatedly if
// many unread keys have changed.
func (f *Frozen) Release() {
	f.store.mu.Lock()
	for _, part := range f.dbs {
		part.used, part.next = true, math.MaxInt // stop saving keys
	}
	f.store.mu.Unlock()
	for _, part := range f.dbs {
		for chunk := range part.saved {
			f.dropSaved(part, chunk)
		}
	}
	f.store.mu.Lock()
	for _, part := range f.dbs {
		part.keys.views = slices.DeleteFunc(part.keys.views, func(p *frozenDB) bool { return p == part })
	}
	f.store.mu.Unlock()
	if f.store.closed.Load() {
		f.store.ReleaseDropped()
	}
}

// beforeChange must be called before a linked entry changes or is unlinked. It saves the entry for
// the views that contain it and have not read it yet.
func (ks *keyspace) beforeChange(e entry) {
	if len(ks.views) != 0 {
		ks.save(e)
	}
}

func (ks *keyspace) save(e entry) {
	for _, part := range ks.views {
		i := part.chunkOf(e.hash)
		if e.version > part.maxVersion || i < part.next ||
			slices.ContainsFunc(part.saved[i], func(r record) bool { return r.hash == e.hash && r.key == e.key() }) {
			continue
		}
		rec := record{hash: e.hash, key: e.keyString(), expireTime: e.expireTime, version: e.version}
		if e.value.size > 0 {
			rec.pinned = e.value
			ks.pin(e.value)
		} else {
			rec.value = ks.export(e.value)
		}
		if part.saved == nil {
			part.saved = map[int][]record{}
		}
		part.saved[i] = append(part.saved[i], rec)
	}
}
