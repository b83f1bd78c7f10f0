package store

import (
	"strings"

	"github.com/holdfast/holdfast/internal/redis/acl"
)

// maxExpiredPerView limits the number of expired keys that one View reports. It is roughly the
// number of keys removed in a few expiry ticks.
const maxExpiredPerView = 1024

// Reader provides read access to the store. It is valid only inside View or Update. Keys that have
// expired by the reader's current time appear absent. Inside Update, a lookup also removes such a
// key and records the event.
type Reader struct {
	Meter
	Memory   RequestMemory
	store    *Store
	tx       *Tx // the enclosing Tx; nil inside View
	now      int64
	db       int
	seen     lookups // collected only inside View
	noTouch  bool    // see SetNoTouch
	handles  []Entry // see the handle method
	lastUser userCache
}

// lookups collects the expired and missing keys that a View reports when it returns.
type lookups struct {
	expired []ExpiredKey
	misses  []Event // key miss events for the OnMiss callback
}

// userCache holds the last result of Reader.User and the user set that it came from.
type userCache struct {
	users *acl.Users
	user  *acl.User
}

// Now returns the cluster time (ms) at which the reads take place.
func (r *Reader) Now() int64 { return r.now }

// DB returns the selected database.
func (r *Reader) DB() int { return r.db }

// Select selects a database. The index db must be valid.
func (r *Reader) Select(db int) { r.db = db }

// Databases returns the number of databases.
func (r *Reader) Databases() int { return len(r.store.dbs) }

// SetNoTouch controls whether subsequent reads leave access times unchanged (CLIENT NO-TOUCH).
func (r *Reader) SetNoTouch(on bool) { r.noTouch = on }

// Find returns the live entry for key in the selected database, or nil. It counts as an access.
func (r *Reader) Find(key []byte) *Entry {
	e := r.Peek(key)
	if e != nil {
		if !r.noTouch {
			r.store.touch(e.header, r.now)
		}
	} else if r.tx == nil && r.store.views.onMiss != nil && strings.Contains(r.store.sys.Settings.NotifyEvents, "m") {
		r.seen.misses = append(r.seen.misses, Event{Class: ClassKeyMiss, Name: "keymiss", DB: r.db, Key: string(key)})
	}
	return e
}

// Peek is like Find but does not count as an access.
func (r *Reader) Peek(key []byte) *Entry { return r.lookup(r.store.seeds.hash(key), key) }

func (r *Reader) lookup(hash uint64, key []byte) *Entry {
	e := r.live(r.keys().find(hash, key))
	if e != nil && r.tx != nil {
		r.tx.sessions.accessed(e.entry)
	}
	return e
}

// live returns a handle to e without its expired fields, or nil if nothing is left of e.
func (r *Reader) live(e entry) *Entry {
	if e.header != nil && r.expired(e) {
		return r.handleExpired(e)
	}
	return r.handle(e)
}

// Len returns the number of keys in the selected database, including expired ones.
func (r *Reader) Len() int { return r.keys().len }

// Random64 returns a random number. Inside Update the generator is seeded by the log entry, so
// every node gets the same number. Inside View it is local to this node.
func (r *Reader) Random64() uint64 {
	if r.tx == nil {
		return mix(uint64(r.now) + golden*r.store.views.randoms.Add(1))
	}
	n := mix(r.tx.rng) // splitmix64
	r.tx.rng += golden
	return n
}

// System returns a copy of the replicated system state.
func (r *Reader) System() System { return r.store.sys }

// Level returns the apply level of the cluster.
func (r *Reader) Level() int { return max(r.store.sys.Level, 1) }

func (r *Reader) keys() *keyspace { return r.store.dbs[r.db].keys }

// handleExpired is called when a read finds a key that has expired or that contains expired fields.
// It returns the entry without those fields, or nil if nothing is left.
func (r *Reader) handleExpired(e entry) *Entry {
	if r.tx != nil {
		return r.handle(r.tx.expire(r.db, e))
	}
	if len(r.seen.expired) < maxExpiredPerView && !r.store.sys.Primacy.Replicating() {
		r.seen.expired = append(r.seen.expired, ExpiredKey{DB: r.db, Key: e.keyString(), ExpireTime: e.nextExpiry()})
	}
	if e.expired(r.now) {
		return nil
	}
	return e.withoutExpired(r)
}

// prunedHash caches a copy of a hash without its expired fields. Pruning a large hash takes
// milliseconds, so reads share the copy until the removal of those fields is committed.
type prunedHash struct {
	hash, version, sum uint64 // identify the original hash
	from, until        int64  // the copy is valid from this time until a field expires, or 0
	value              Value
}

func (p *prunedHash) matches(e entry, now int64) bool {
	return p != nil && p.hash == e.hash && p.version == e.version && p.sum == e.sum &&
		p.from <= now && (p.until == 0 || now < p.until)
}

// withoutExpired returns the entry without its expired fields, or nil if nothing is left.
func (e entry) withoutExpired(r *Reader) *Entry {
	slot := &r.store.views.pruned[e.hash%uint64(len(r.store.views.pruned))]
	cached := slot.Load()
	if !cached.matches(e, r.now) {
		all := e.keys.export(e.value)
		rest := all.withoutExpired(r.now, r.store.seeds.value)
		r.work += expiryWork(all, rest)
		cached = &prunedHash{hash: e.hash, version: e.version, sum: e.sum, from: r.now, until: rest.nextFieldExpiry(), value: rest}
		slot.Store(cached)
	}
	if cached.value.elements == 0 {
		return nil
	}
	handle := r.handle(e)
	handle.pruned = &cached.value
	return handle
}

// dropPruned evicts the cached prunedHash of an entry that is about to change.
func (s *Store) dropPruned(e entry) {
	if slot := &s.views.pruned[e.hash%uint64(len(s.views.pruned))]; e.value.hasTTLs() && slot.Load() != nil {
		slot.Store(nil)
	}
}

// Used returns the size of the dataset in bytes, including any changes made so far.
func (r *Reader) Used() int64 { return r.store.usage().total }
