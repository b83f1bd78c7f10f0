// Package store holds one node's keys and replicated system state: typed values, versions, TTLs,
// keyspace events, memory accounting, frozen views and digests. The package is deterministic: it
// uses no clock, network or goroutines, and a store's state depends only on the changes applied to
// it.
//
// A keyspace is a sharded hash table. Keys are ordered by a keyed hash, so a SCAN cursor is valid
// on every node regardless of earlier inserts and removals. A Tx retains what it overwrites until
// the next request begins, so that a request can be undone. A Frozen view shares the keyspaces with
// the store, which saves a key for the view before the key's first change after the freeze.
//
// Keys and small values are stored in slabs outside the Go heap. They leave the store only as
// copies, so nothing outside the store's lock ever refers to a slab.
package store

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/session"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Store holds the databases and the system state. It is safe for concurrent use. View, Update and
// Freeze take the store's lock. Other methods that take the lock say so in their documentation.
type Store struct {
	mu   sync.RWMutex
	used atomic.Int64 // total entry size; placed beside mu because every Update writes both

	// Guarded by mu.
	content
	retired []*keyspace // dropped keyspaces whose memory has not been released yet
	tx      Tx          // reused by every Update

	published published
	journals  []Journal // guarded by mu
	views     viewState
	memory    memoryState
	closed    atomic.Bool
}

// published mirrors parts of the state for lock-free readers. It is written under Store.mu.
type published struct {
	ops      atomic.Uint64
	waiters  atomic.Int64
	unloaded atomic.Bool
	users    atomic.Pointer[acl.Users]
	policies atomic.Pointer[session.Policies]
	imported atomic.Pointer[Import]
	primacy  atomic.Pointer[primacy.State]
	slotMap  atomic.Pointer[slotmap.State]

	subscriptions atomic.Pointer[Subscriptions]
}

// viewState is shared by concurrent calls to View.
type viewState struct {
	readers sync.Pool
	randoms atomic.Uint64        // counts calls to Random64 inside View
	turn    atomic.Uint64        // counts calls to Expired
	onMiss  func(events []Event) // callback registered by OnMiss
	pruned  [8]atomic.Pointer[prunedHash]
}

// memoryState holds the memory limits and the state of eviction and compaction.
type memoryState struct {
	pressure     atomic.Int32 // holds a Pressure
	heap         atomic.Int64 // see HeapUsed
	limit        atomic.Int64 // mirrors Settings.MaxMemory
	ceiling      atomic.Int64
	aboveCeiling atomic.Bool
	budget       atomic.Pointer[MemoryBudget]
	lfu          lfuParams
	compacting   int // database that Compact visits next; guarded by Store.mu
}

// content is the state that Replace swaps out.
type content struct {
	dbs      []database
	total    *usage // sum of all entry sizes
	sys      System
	seeds    seeds // derived from sys.HashSeed
	waiters  waiters
	sessions sessionTables
}

// database is the numbered slot that holds a keyspace.
type database struct {
	keys *keyspace
	// epoch is the number of the operation that last swapped the database. After a flush, it is the
	// highest version removed by the flush.
	epoch uint64
}

// New returns an empty store with the given number of databases, which must be at least 1. Call
// Close to free its memory.
func New(databases int) *Store {
	s := &Store{}
	s.dbs, s.total = newDatabases(databases)
	s.SetLFUParams(DefaultLFULogFactor, DefaultLFUDecayTime)
	s.memory.ceiling.Store(math.MaxInt64)
	s.SetMemoryBudget(MemoryBudget{})
	s.seeds = newSeeds(s.sys.HashSeed)
	s.tx.store = s
	s.tx.tx, s.tx.sessions.tx = &s.tx, &s.tx
	s.views.readers.New = func() any { return &Reader{store: s} }
	return s
}

func newDatabases(n int) (dbs []database, total *usage) {
	dbs, total = make([]database, n), new(usage)
	for i := range dbs {
		dbs[i].keys = newKeyspace(total)
	}
	return dbs, total
}

// OnMiss registers fn to receive the key miss events of each View. fn is called on the View's
// goroutine with no lock held. OnMiss must be called before the store is shared.
func (s *Store) OnMiss(fn func(events []Event)) { s.views.onMiss = fn }

// CommittedTime makes a View read at the timestamp of the last Update. No later Update uses an
// earlier time, so a key that such a View hides stays expired, even if it is not removed yet.
const CommittedTime = math.MinInt64

// View calls fn under the shared lock, passing a Reader for the given time (ms) and database. fn
// must not block. View returns the expired keys that the reads encountered. These keys appeared
// absent, but their removal is not committed yet. The result has at most 1024 keys and may contain
// duplicates.
func (s *Store) View(now int64, db int, fn func(r *Reader)) []ExpiredKey {
	expired, _ := s.view(now, db, false, fn)
	return expired
}

// TryView is like View, but limits fn to about two milliseconds' worth of work. If fn exceeds the
// limit, ok is false and the caller must discard fn's results.
func (s *Store) TryView(now int64, db int, fn func(r *Reader)) (expired []ExpiredKey, ok bool) {
	return s.view(now, db, true, fn)
}

func (s *Store) view(now int64, db int, trial bool, fn func(r *Reader)) (expired []ExpiredKey, ok bool) {
	r := s.views.readers.Get().(*Reader)
	s.mu.RLock()
	if now == CommittedTime {
		now = s.sys.Timestamp
	}
	r.Meter, r.now, r.db, r.noTouch = newMeter(s.sys.Settings.WorkLimit()), now, db, false
	r.Memory = s.MemoryBudget().forRequest(r, s.Used())
	if trial {
		r.limit, r.trial = min(r.limit, trialWork), true
	}
	defer func() {
		r.dropHandles()
		s.mu.RUnlock()
		if ok && len(r.seen.misses) > 0 {
			s.views.onMiss(r.seen.misses)
		}
		r.seen = lookups{}
		s.views.readers.Put(r)
	}()
	fn(r)
	return r.seen.expired, !r.trial || r.Left() >= 0
}

// Update calls fn under the exclusive lock with a Tx that uses the timestamp (ms) and random seed
// of a log entry. The store's time never moves backward. Update returns the resulting keyspace
// events in order; they are valid until the next Update. If fn panics, Update undoes the current
// command and propagates the panic.
func (s *Store) Update(timestamp int64, seed uint64, fn func(tx *Tx)) []Event {
	s.mu.Lock()
	tx := &s.tx
	s.sys.Timestamp = max(s.sys.Timestamp, timestamp)
	tx.open(s.sys.Timestamp, seed)
	finished := false
	defer func() {
		if !finished {
			tx.Undo()
		}
		tx.close()
		s.releaseRetired()
		s.published.setSystem(&s.sys)
		s.updatePressure()
		s.mu.Unlock()
	}()
	fn(tx)
	tx.sessions.settle()
	finished = true
	return tx.events
}

// Expired appends to dst up to limit keys that have expired by now (ms). Each call starts with a
// different database, and lists a database's keys in the order in which they expired. Later calls
// keep returning the same keys until they are removed. Expired holds the shared lock for a time
// proportional to limit.
func (s *Store) Expired(dst []ExpiredKey, now int64, limit int) []ExpiredKey {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.sys.Primacy.Replicating() || s.sys.SlotMap.Offline() {
		return dst // during an import, expiration is left to the import source
	}
	first := int(s.views.turn.Add(1) % uint64(len(s.dbs)))
	for i := range s.dbs {
		db := (first + i) % len(s.dbs)
		keys := s.dbs[db].keys
		if keys.len == 0 {
			continue
		}
		for ref, expireTime := range keys.timers.Due(now) {
			if limit == 0 {
				return dst
			}
			if s.sys.pins(keys.entry(ref).key()) {
				continue
			}
			limit--
			dst = append(dst, ExpiredKey{DB: db, Key: keys.entry(ref).keyString(), ExpireTime: expireTime})
		}
	}
	return dst
}

// Replace replaces the state of s with that of built, which must not be used afterward. Frozen
// views of the old state remain valid.
func (s *Store) Replace(built *Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retireAll()
	s.content = built.content
	s.tx.undo.clock = max(s.tx.undo.clock, built.tx.undo.clock) // see stringBuffer
	s.published.unloaded.Store(false)
	built.content = content{}
	s.published.countWaiters(&s.waiters)
	s.published.setSystem(&s.sys)
	s.updatePressure()
}

// retireAll retires the keyspaces of all databases, which the caller must then replace.
func (s *Store) retireAll() {
	for _, j := range s.journals {
		j.Lost()
	}
	for i := range s.dbs {
		s.retire(s.dbs[i].keys)
	}
}
