package store

import (
	"cmp"
	"math/bits"
	"slices"
)

// EvictedKey is a key that is removed because memory is short, as it was when it was chosen. Its name
// can be long, and may be a secret; the hash and the version name it as well.
type EvictedKey struct {
	DB            int
	Hash, Version uint64
}

// Evict removes the key and records the event, unless the key has changed since it was chosen. It
// uses the key's database, not the selected one.
func (tx *Tx) Evict(v EvictedKey) bool {
	e := tx.store.dbs[v.DB].keys.findVersion(v.Hash, v.Version)
	if e == nil || tx.holds() {
		return false
	}
	tx.remove(e)
	tx.events = append(tx.events, Event{Class: ClassEvicted, Name: "evicted", DB: v.DB, Key: e.key})
	return true
}

// policy is a maxmemory-policy that evicts.
type policy struct {
	volatile bool // only keys with a deadline
	order    order
}

// order says which keys go first.
type order uint8

const (
	atRandom order = iota
	minRecent
	minFrequent
	firstDeadline
)

var policies = map[string]policy{
	"allkeys-lru":     {order: minRecent},
	"allkeys-lfu":     {order: minFrequent},
	"allkeys-random":  {order: atRandom},
	"volatile-lru":    {volatile: true, order: minRecent},
	"volatile-lfu":    {volatile: true, order: minFrequent},
	"volatile-random": {volatile: true, order: atRandom},
	"volatile-ttl":    {volatile: true, order: firstDeadline},
}

// ByFrequency reports whether the policy evicts the keys that are used least often.
func (s *Settings) ByFrequency() bool { return policies[s.Policy].order == minFrequent }

// Pressure says how what the keys take compares with Settings.MaxMemory.
type Pressure int32

// The pressures.
const (
	NoPressure  Pressure = iota // less than the limit, or there is none
	MustEvict                   // more: keys are evicted
	OutOfMemory                 // more, and the policy does not allow to evict any
)

// Pressure is that after the last Update. It is one atomic load, and safe for concurrent use.
func (s *Store) Pressure() Pressure { return Pressure(s.memory.pressure.Load()) }

// MaxMemory is Settings.MaxMemory after the last Update. It is one atomic load, and safe for concurrent
// use. Who sees a new limit sees the pressure that follows from it.
func (s *Store) MaxMemory() int64 { return s.memory.limit.Load() }

// Used is what keys and values take after the last Update, bytes: the sum of Entry.Size. It is one atomic
// load, and so does not wait for an Update that takes long.
func (s *Store) Used() int64 { return s.used.Load() }

// SetCeiling sets the size of keys and values from which on Crowded says so. Unlike Settings.MaxMemory
// it is this node's own.
func (s *Store) SetCeiling(bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.memory.ceiling.Store(bytes)
	s.weigh()
}

// Crowded reports whether keys and values take more than the ceiling. It is one atomic load, and safe
// for concurrent use.
func (s *Store) Crowded() bool { return s.memory.aboveCeiling.Load() }

// weigh updates what Used, Pressure and Crowded say. Only what changes is written of the latter:
// connections on all processors read it.
func (s *Store) weigh() {
	s.used.Store(*s.total)
	if crowded := *s.total > s.memory.ceiling.Load(); s.memory.aboveCeiling.Load() != crowded {
		s.memory.aboveCeiling.Store(crowded)
	}
	now, most := NoPressure, s.sys.Settings.MaxMemory
	if most > 0 && *s.total > most && !s.sys.Import.Follows() { // a Redis that is followed evicts by itself
		now = OutOfMemory
		if p, evicts := policies[s.sys.Settings.Policy]; evicts &&
			slices.ContainsFunc(s.dbs, func(d database) bool { return d.keys.evictable(p) > 0 }) {
			now = MustEvict
		}
	}
	if s.Pressure() != now {
		s.memory.pressure.Store(int32(now))
	}
	if s.MaxMemory() != most {
		s.memory.limit.Store(most)
	}
}

// addUp makes total anew.
func (s *Store) addUp() {
	*s.total = 0
	for i := range s.dbs {
		*s.total += s.dbs[i].keys.bytes
	}
}

// evictable is how many keys a policy may evict.
func (s *Store) evictable(p policy) (n int) {
	for i := range s.dbs {
		n += s.dbs[i].keys.evictable(p)
	}
	return n
}

func (ks *keyspace) evictable(p policy) int {
	if p.volatile {
		return ks.expiring
	}
	return ks.len
}

// Evictor chooses the keys to evict. As Redis does, it looks at a few random keys for each that it
// chooses, and keeps the best of them for the next choices (redis.io/docs/reference/eviction). It is
// for one goroutine.
type Evictor struct {
	store  *Store
	rng    uint64
	policy policy
	pool   []sampled // the best is the last
	chosen map[EvictedKey]struct{}
	steps  int // places that Choose has looked at
}

// sampled is a key that was looked at.
type sampled struct {
	EvictedKey
	size  int64
	score int64 // the key with the highest is evicted first
}

const (
	poolSize = 16
	// maxSamples bounds how many keys are looked at for each.
	maxSamples = 64
	// chooseTries is how often new keys are looked at if all of them were chosen before.
	chooseTries = 8
	// stepsAtOnce is how many places are looked at under one hold of the lock, for some 50 µs, and
	// maxSteps how many for one Choose.
	stepsAtOnce = 256
	maxSteps    = 1 << 15
)

// NewEvictor returns an Evictor for the store. Its choice depends on seed.
func NewEvictor(s *Store, seed uint64) *Evictor {
	return &Evictor{store: s, rng: seed, chosen: map[EvictedKey]struct{}{}}
}

// Excess is by how many bytes the keys exceed Settings.MaxMemory, 0 if they do not.
func (v *Evictor) Excess() int64 {
	s := v.store
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.sys.Settings.MaxMemory == 0 {
		return 0
	}
	return max(0, *s.total-s.sys.Settings.MaxMemory)
}

// Choose returns keys that take need bytes together, and what they take. It may return fewer, but at
// least one if the policy may evict any, and at most limit. now is an instant in ms of cluster time,
// and samples is maxmemory-samples. The shared lock is taken several times, each for a bounded time.
func (v *Evictor) Choose(now, need int64, limit, samples int) (list []EvictedKey, size int64) {
	clear(v.chosen)
	v.steps = 0
	found := true
	wants := func(steps int) bool { return found && size < need && len(list) < limit && v.steps < steps }
	for wants(maxSteps) {
		v.store.mu.RLock()
		for until := v.steps + stepsAtOnce; wants(until); {
			var next sampled
			if next, found = v.next(now, samples); found {
				v.chosen[next.EvictedKey] = struct{}{}
				list, size = append(list, next.EvictedKey), size+next.size
			}
		}
		v.store.mu.RUnlock()
	}
	return list, size
}

// next chooses a key.
func (v *Evictor) next(now int64, samples int) (best sampled, found bool) {
	p, evicts := policies[v.store.sys.Settings.Policy]
	if !evicts {
		return best, false
	}
	if p != v.policy { // the scores mean something else
		v.pool, v.policy = v.pool[:0], p
	}
	if samples = min(samples, maxSamples); p.order == atRandom {
		samples = 1
	}
	for range chooseTries {
		if !v.look(now, samples) {
			return best, false
		}
		for len(v.pool) > 0 {
			best = v.pool[len(v.pool)-1]
			v.pool = v.pool[:len(v.pool)-1]
			if v.stands(&best, now) {
				return best, true
			}
		}
	}
	return best, false
}

// stands reports whether a key has neither changed nor been used since it was looked at, which may
// be long ago.
func (v *Evictor) stands(s *sampled, now int64) bool {
	if s.DB >= len(v.store.dbs) {
		return false
	}
	e := v.store.dbs[s.DB].keys.findVersion(s.Hash, s.Version)
	return e != nil && v.score(e, now) >= s.score
}

// look looks at n keys of a database, and reports whether there are any to evict. The databases take
// turns, by the number of their keys.
func (v *Evictor) look(now int64, n int) bool {
	all := v.store.evictable(v.policy)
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

// consider puts a key into the pool if it was not chosen yet and is better than others there.
func (v *Evictor) consider(db int, e *Entry, now int64) {
	id := EvictedKey{DB: db, Hash: e.hash, Version: e.version}
	if _, again := v.chosen[id]; again || slices.ContainsFunc(v.pool, func(s sampled) bool { return s.EvictedKey == id }) {
		return
	}
	key := sampled{EvictedKey: id, size: e.Size(), score: v.score(e, now)}
	at, _ := slices.BinarySearchFunc(v.pool, key.score, func(s sampled, score int64) int { return cmp.Compare(s.score, score) })
	if len(v.pool) < poolSize {
		v.pool = slices.Insert(v.pool, at, key)
	} else if at > 0 {
		copy(v.pool, v.pool[1:at])
		v.pool[at-1] = key
	}
}

// score is how much a key deserves to be evicted.
func (v *Evictor) score(e *Entry, now int64) int64 {
	const idleBits = 48
	u := use(e.use.Load())
	idle := min(max(0, now-u.at()), 1<<idleBits-1)
	switch v.policy.order {
	case minRecent:
		return idle
	case minFrequent: // of equal ones that which was not used for longer
		return int64(maxFrequency-v.store.memory.lfu.of(u, now))<<idleBits | idle
	case firstDeadline:
		return -e.deadline
	case atRandom:
	}
	return 0
}

// random is the next number of a sequence that follows from the seed.
func (v *Evictor) random() uint64 {
	v.rng += golden
	return mix(v.rng)
}
