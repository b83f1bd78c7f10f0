// Package store holds the keys and the replicated system state of one node: typed values,
// versions, deadlines, events, memory accounting, frozen views and digests. It is
// deterministic: its state follows from the changes made to it. It knows no clock, no socket
// and no goroutine.
//
// A keyspace is a hash table divided into shards. Keys are ordered by a keyed hash, so that a
// position in it (a SCAN cursor) means the same on every node, whatever was inserted or removed
// before. A Tx keeps what it overwrites until the next command begins, so that a command can be
// undone. A Frozen shares the keyspaces; the first change of a shard after a freeze copies that
// shard for it.
package store

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/acl"
)

// Store holds the databases and the system state. It is safe for concurrent use. View, Update and
// Freeze take its lock, as do the methods that are documented to.
type Store struct {
	mu   sync.RWMutex
	used atomic.Int64 // see Used; adjacent to mu because every Update writes both

	// Guarded by mu.
	content
	freezes uint64 // sequence number of the latest freeze
	expiry  expiryScan
	tx      Tx // reused by every Update

	published published
	journals  []Journal // guarded by mu
	views     viewState
	memory    memoryState
}

// expiryScan is the state that Expired carries from one call to the next.
type expiryScan struct {
	turn   int           // rotates the first database to scan
	timers []*entryTimer // scratch buffer
}

// published mirrors parts of the state for lock-free readers. It is written under Store.mu.
type published struct {
	ops      atomic.Uint64
	waiters  atomic.Int64
	unloaded atomic.Bool
	users    atomic.Pointer[acl.Users]
	imported atomic.Pointer[Import]
	fence    atomic.Pointer[Fence]
}

// viewState is shared by concurrent calls of View.
type viewState struct {
	readers sync.Pool
	randoms atomic.Uint64        // counts calls of Random64
	onMiss  func(events []Event) // see OnMiss
	pruned  [8]atomic.Pointer[rest]
}

// memoryState holds the memory limits and the eviction state.
type memoryState struct {
	pressure     atomic.Int32 // see Pressure
	limit        atomic.Int64 // see MaxMemory
	ceiling      atomic.Int64
	aboveCeiling atomic.Bool
	lfu          frequency
}

// content is what Replace exchanges.
type content struct {
	dbs     []database
	total   *int64 // the sizes of all entries
	sys     System
	seeds   seeds // of sys.HashSeed
	waiters waiters
}

// database is a numbered place for a keyspace.
type database struct {
	keys *keyspace
	// epoch is the operation that last swapped the database, or the youngest version that a
	// flush has removed.
	epoch uint64
}

// New returns an empty store with the given number of databases, at least 1.
func New(databases int) *Store {
	s := &Store{}
	s.dbs, s.total = make([]database, databases), new(int64)
	for i := range s.dbs {
		s.dbs[i].keys = newKeyspace(s.total)
	}
	s.TuneFrequency(DefaultGrowth, DefaultDecay)
	s.memory.ceiling.Store(math.MaxInt64)
	s.seeds = newSeeds(s.sys.HashSeed)
	s.tx.store = s
	s.tx.tx = &s.tx
	s.views.readers.New = func() any { return &Reader{store: s} }
	return s
}

// OnMiss has fn called with events of ClassMissed: the keys that a View has looked for in vain. It
// is called on the goroutine of the View, with no lock held. OnMiss must be called before the store
// is shared.
func (s *Store) OnMiss(fn func(events []Event)) { s.views.onMiss = fn }

// View runs fn with a Reader at the instant now (ms), with database db selected, under the
// shared lock. fn must not block. View returns the expired keys that the reads have met: they
// were absent to these reads, but their removal is not yet committed. It returns at most 1024,
// and may return a key twice.
func (s *Store) View(now int64, db int, fn func(r *Reader)) []ExpiredKey {
	victims, _ := s.view(now, db, newMeter(MaxWork), fn)
	return victims
}

// TryView is View with a work limit of about two milliseconds. If fn exceeds it, ok is false and
// the caller must discard what fn has computed.
func (s *Store) TryView(now int64, db int, fn func(r *Reader)) (victims []ExpiredKey, ok bool) {
	return s.view(now, db, Meter{limit: trialWork, outer: trialWork, trial: true}, fn)
}

func (s *Store) view(now int64, db int, m Meter, fn func(r *Reader)) (victims []ExpiredKey, ok bool) {
	r := s.views.readers.Get().(*Reader)
	r.Meter, r.now, r.db, r.noTouch = m, now, db, false
	s.mu.RLock()
	defer func() {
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

// Update runs fn with a Tx at the stamp (ms, never below an earlier one) and with the seed of a
// log entry, under the exclusive lock. It returns the keyspace events of the changes, in order,
// which are valid until the next Update. If fn panics, Update undoes the present command and panics
// again.
func (s *Store) Update(stamp int64, seed uint64, fn func(tx *Tx)) []Event {
	s.mu.Lock()
	tx := &s.tx
	s.sys.Stamp = max(s.sys.Stamp, stamp)
	tx.open(s.sys.Stamp, seed)
	finished := false
	defer func() {
		if !finished {
			tx.Undo()
		}
		tx.close()
		s.showSystem()
		s.weigh()
		s.mu.Unlock()
	}()
	fn(tx)
	finished = true
	return tx.events
}

// stepsPerCall bounds the work of one Due or Advance. A step takes about 100 ns, so the lock is
// held for well below a millisecond.
const stepsPerCall = 4096

// Due appends at most limit keys that have expired at now (ms) to dst. Each call begins with
// another database. done reports that there are no more. Due takes the exclusive lock for a
// bounded time: a call may return few or no keys with done false while the index of deadlines
// has much to sort. The next call returns keys again that were not removed meanwhile.
func (s *Store) Due(dst []ExpiredKey, now int64, limit int) (victims []ExpiredKey, done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sys.Import.Follows() {
		return dst, true // a Redis says when they go
	}
	s.expiry.turn++
	done = true
	budget := s.stepsPerIndex()
	for i := range s.dbs {
		db := (s.expiry.turn + i) % len(s.dbs)
		index := s.dbs[db].keys.deadline
		if index == nil {
			continue
		}
		timers, all := index.Due(s.expiry.timers[:0], now, limit, budget)
		done = done && all
		limit -= len(timers)
		for _, t := range timers {
			if t.Deadline() <= now { // the index may be ahead of now
				dst = append(dst, ExpiredKey{DB: db, Key: t.Item.key, Deadline: t.Item.wake()})
			}
		}
		s.expiry.timers = timers
		clear(s.expiry.timers) // hold no entry
	}
	return dst, done
}

// stepsPerIndex shares the work of a call among the databases with deadlines.
func (s *Store) stepsPerIndex() int {
	sharing := 0
	for i := range s.dbs {
		if index := s.dbs[i].keys.deadline; index != nil && index.Len() > 0 {
			sharing++
		}
	}
	return stepsPerCall / max(sharing, 1)
}

// Advance moves the indexes of deadlines towards now (ms), as Due does on a master, so that a
// follower is ready to become master. It takes the exclusive lock for a bounded time, and
// reports whether it has reached now. If not, call it again soon.
func (s *Store) Advance(now int64) (done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	done = true
	budget := s.stepsPerIndex()
	for i := range s.dbs {
		if index := s.dbs[i].keys.deadline; index != nil {
			done = index.Advance(now, budget) > 0 && done
		}
	}
	return done
}

// Replace takes over the state of built, which must not be used afterwards. Frozen views of the
// old state stay valid.
func (s *Store) Replace(built *Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, j := range s.journals {
		j.Lost()
	}
	s.content = built.content
	s.published.unloaded.Store(false)
	s.freezes = max(s.freezes, built.freezes) // the numbers of freezes only grow
	built.content = content{}
	s.countWaiters()
	s.showSystem()
	s.weigh()
}
