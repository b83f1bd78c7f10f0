package store

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/holdfast/holdfast/store/session"
)

// EvictedKey identifies a key that was selected for eviction. It uses the hash and version instead
// of the key name, which may be long or secret.
type EvictedKey struct {
	DB            int
	Hash, Version uint64
}

// Evict removes the key and records the event, unless the key has changed since it was chosen. It
// operates on database v.DB, not on the selected database.
func (tx *Tx) Evict(v EvictedKey) bool {
	e := tx.store.dbs[v.DB].keys.findVersion(v.Hash, v.Version)
	if e.header == nil || tx.defersExpiry() || tx.store.sys.hides(e.key()) {
		return false
	}
	tx.sessions.accessed(e)
	tx.sessions.ending(e, session.Evicted)
	tx.remove(e)
	tx.notify(ClassEvicted, "evicted", v.DB, e.key())
	return true
}

// policy is a maxmemory-policy other than noeviction.
type policy struct {
	volatile bool // evict only keys with a TTL
	order    order
}

type order uint8

const (
	byRandom order = iota
	byLRU
	byLFU
	byTTL
)

var policies = map[string]policy{
	"allkeys-lru":     {order: byLRU},
	"allkeys-lfu":     {order: byLFU},
	"allkeys-random":  {order: byRandom},
	"volatile-lru":    {volatile: true, order: byLRU},
	"volatile-lfu":    {volatile: true, order: byLFU},
	"volatile-random": {volatile: true, order: byRandom},
	"volatile-ttl":    {volatile: true, order: byTTL},
}

// UsesLFU reports whether the policy evicts the least frequently used keys.
func (s *Settings) UsesLFU() bool { return policies[s.Policy].order == byLFU }

// Pressure describes the size of the dataset relative to Settings.MaxMemory.
type Pressure int32

// Memory pressure levels.
const (
	NoPressure  Pressure = iota // within the limit, or no limit is set
	MustEvict                   // over the limit; keys must be evicted
	OutOfMemory                 // over the limit, and no key can be evicted under the policy
)

// Pressure returns the memory pressure as of the last Update. It is lock-free.
func (s *Store) Pressure() Pressure { return Pressure(s.memory.pressure.Load()) }

// MaxMemory returns Settings.MaxMemory as of the last Update. It is lock-free. If it returns a new
// limit, Pressure already reflects that limit.
func (s *Store) MaxMemory() int64 { return s.memory.limit.Load() }

// Used returns the size of the dataset as of the last Update: the sum of Entry.Size, plus the
// session tables. It is lock-free, so it does not block behind a slow Update.
func (s *Store) Used() int64 { return s.used.Load() }

// HeapUsed returns the part of Used that is on the Go heap rather than in slabs. It is lock-free.
func (s *Store) HeapUsed() int64 { return s.memory.heap.Load() }

// SetCeiling sets the dataset size above which AboveCeiling returns true. Unlike
// Settings.MaxMemory, the ceiling is local to this node.
func (s *Store) SetCeiling(bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.memory.ceiling.Store(bytes)
	s.updatePressure()
}

// AboveCeiling reports whether the dataset size exceeds the ceiling or the capacity of the slabs,
// which is 96 GiB. It is lock-free.
func (s *Store) AboveCeiling() bool { return s.memory.aboveCeiling.Load() }

// updatePressure refreshes the lock-free memory statistics. All but Used are written only when they
// change, because connections on every CPU read them.
func (s *Store) updatePressure() {
	used := s.usage()
	s.used.Store(used.total)
	if s.HeapUsed() != used.heap {
		s.memory.heap.Store(used.heap)
	}
	above := used.total > s.memory.ceiling.Load() || used.total-used.heap > maxSlabData
	if s.memory.aboveCeiling.Load() != above {
		s.memory.aboveCeiling.Store(above)
	}
	pressure, maxMemory := NoPressure, s.sys.Settings.MaxMemory
	// During an import, eviction is left to the import source.
	if maxMemory > 0 && used.total > maxMemory && !s.sys.Primacy.Replicating() {
		pressure = OutOfMemory
		if p, evicts := policies[s.sys.Settings.Policy]; evicts &&
			slices.ContainsFunc(s.dbs, func(d database) bool { return d.keys.evictable(p) > 0 }) {
			pressure = MustEvict
		}
	}
	if s.Pressure() != pressure {
		s.memory.pressure.Store(int32(pressure))
	}
	if s.MaxMemory() != maxMemory {
		s.memory.limit.Store(maxMemory)
	}
}

// usage returns the size of the dataset, which consists of the entries and the session tables.
func (s *Store) usage() usage {
	tables := s.sessions.size()
	return usage{total: s.total.total + tables, heap: s.total.heap + tables}
}

func (v *Evictor) evictable() (n int) {
	for _, d := range v.store.dbs {
		n += d.keys.evictable(v.policy)
	}
	return n
}

func (ks *keyspace) evictable(p policy) int {
	if p.volatile {
		return ks.expiring
	}
	return ks.len
}

// Evictor selects keys to evict. Like Redis, it samples a few random keys per eviction and keeps
// the best candidates in a pool (redis.io/docs/reference/eviction). It is not safe for concurrent
// use.
type Evictor struct {
	store  *Store
	rng    uint64
	policy policy
	pool   []candidate // sorted by score, best candidate last
	chosen map[EvictedKey]struct{}
	steps  int // buckets visited by the current call to Choose
}

type candidate struct {
	EvictedKey
	size  int64
	score int64 // higher scores are evicted first
}

const (
	poolSize = 16
	// maxSamples limits the number of keys sampled per eviction.
	maxSamples = 64
	// chooseTries limits the number of sampling rounds per eviction. Several rounds may be needed,
	// because a round may find only keys that were already chosen.
	chooseTries = 8
	// stepsPerLock is the number of buckets visited per lock acquisition; visiting them takes about
	// 50 µs. maxSteps limits the number of buckets visited per call to Choose.
	stepsPerLock = 256
	maxSteps     = 1 << 15
)

// NewEvictor returns an Evictor for s. The seed drives its random sampling.
func NewEvictor(s *Store, seed uint64) *Evictor {
	return &Evictor{store: s, rng: seed, chosen: map[EvictedKey]struct{}{}}
}

// Excess returns the number of bytes by which the dataset exceeds Settings.MaxMemory, or 0.
func (v *Evictor) Excess() int64 {
	s := v.store
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.sys.Settings.MaxMemory == 0 {
		return 0
	}
	return max(0, s.usage().total-s.sys.Settings.MaxMemory)
}

// Choose selects keys to evict until their total size reaches need bytes or limit keys have been
// selected. It returns the keys and their total size. The size may be less than need, but at least
// one key is returned if the policy allows any eviction. now is the cluster time in ms, and samples
// is the value of maxmemory-samples. Choose takes the shared lock repeatedly but only briefly.
func (v *Evictor) Choose(now, need int64, limit, samples int) (list []EvictedKey, size int64) {
	clear(v.chosen)
	v.steps = 0
	found := true
	wants := func(steps int) bool { return found && size < need && len(list) < limit && v.steps < steps }
	for wants(maxSteps) {
		v.store.mu.RLock()
		for until := v.steps + stepsPerLock; wants(until); {
			var next candidate
			if next, found = v.next(now, samples); found {
				v.chosen[next.EvictedKey] = struct{}{}
				list, size = append(list, next.EvictedKey), size+next.size
			}
		}
		v.store.mu.RUnlock()
	}
	return list, size
}

func (v *Evictor) next(now int64, samples int) (best candidate, found bool) {
	p, evicts := policies[v.store.sys.Settings.Policy]
	if !evicts {
		return best, false
	}
	if p != v.policy { // scores are not comparable across policies
		v.pool, v.policy = v.pool[:0], p
	}
	if samples = min(samples, maxSamples); p.order == byRandom {
		samples = 1
	}
	for range chooseTries {
		if !v.sample(now, samples) {
			return best, false
		}
		for len(v.pool) > 0 {
			best = v.pool[len(v.pool)-1]
			v.pool = v.pool[:len(v.pool)-1]
			if v.isCurrent(&best, now) {
				return best, true
			}
		}
	}
	return best, false
}

// isCurrent reports whether a candidate has not been modified or accessed since it was sampled,
// which may have been long ago.
func (v *Evictor) isCurrent(s *candidate, now int64) bool {
	if s.DB >= len(v.store.dbs) {
		return false
	}
	e := v.store.dbs[s.DB].keys.findVersion(s.Hash, s.Version)
	return e.header != nil && v.score(e, now) >= s.score
}

// sample adds up to n keys from one database to the pool and reports whether any key is evictable.
// The database is chosen at random, weighted by its number of evictable keys.
func (v *Evictor) sample(now int64, n int) bool {
	all := v.evictable()
	if all == 0 {
		return false
	}
	rank, _ := bits.Mul64(v.random(), uint64(all))
	db, left := 0, int(rank)
	for left >= v.store.dbs[db].keys.evictable(v.policy) {
		left -= v.store.dbs[db].keys.evictable(v.policy)
		db++
	}
	for range n {
		if v.policy.volatile {
			e, steps := v.store.dbs[db].keys.randomExpiring(v.random())
			v.steps += steps
			v.consider(db, e, now)
			continue
		}
		v.steps++
		v.consider(db, v.store.dbs[db].keys.random(v.random()), now)
	}
	return true
}

// consider adds a key to the pool, unless the key was already chosen or the pool is full of better
// candidates.
func (v *Evictor) consider(db int, e entry, now int64) {
	if v.store.sys.hides(e.key()) {
		return
	}
	id := EvictedKey{DB: db, Hash: e.hash, Version: e.version}
	if _, again := v.chosen[id]; again || slices.ContainsFunc(v.pool, func(s candidate) bool { return s.EvictedKey == id }) {
		return
	}
	key := candidate{EvictedKey: id, size: e.size().total, score: v.score(e, now)}
	at, _ := slices.BinarySearchFunc(v.pool, key.score, func(s candidate, score int64) int { return cmp.Compare(s.score, score) })
	if len(v.pool) < poolSize {
		v.pool = slices.Insert(v.pool, at, key)
	} else if at > 0 {
		copy(v.pool, v.pool[1:at])
		v.pool[at-1] = key
	}
}

// score ranks a key for eviction. The key with the highest score is evicted first.
func (v *Evictor) score(e entry, now int64) int64 {
	const idleBits = 48
	u := accessInfo(e.access.Load())
	idle := min(max(0, now-u.at()), 1<<idleBits-1)
	switch v.policy.order {
	case byLRU:
		return idle
	case byLFU: // ties are broken by idle time
		return int64(maxFrequency-v.store.memory.lfu.counter(u, now))<<idleBits | idle
	case byTTL:
		return -e.expireTime
	case byRandom:
	}
	return 0
}

func (v *Evictor) random() uint64 {
	v.rng += golden
	return mix(v.rng)
}
