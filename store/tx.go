package store

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/store/session"
)

// KeepTTL can be passed to Tx.Set as the expire time to preserve the TTL of an existing key.
const KeepTTL = -1

// Tx provides write access to the store. It is valid only inside Update.
type Tx struct {
	Reader
	op         uint64 // version given to changed keys; 0 until Begin or the first change
	rng        uint64 // generator state for Random64
	events     []Event
	undo       undo
	scratch    []byte // holds the small value that a StringEditor or Editor.Hash is changing
	held       heldMemory
	copies     stringCopies
	journaling bool
	staging    bool // see Stage
	changes    []Change
	merges     merges
	sessions   sessionRules
}

func (tx *Tx) open(now int64, seed uint64) {
	tx.Meter, tx.now, tx.rng, tx.noTouch = newMeter(tx.store.sys.Settings.WorkLimit()), now, seed, false
	tx.SetMemoryBudget(MemoryBudget{})
	clear(tx.events) // release the key strings
	tx.events = tx.events[:0]
	tx.journaling, tx.copies = len(tx.store.journals) > 0, stringCopies{}
	tx.start(0)
}

// maxRetainedEvents is the largest event buffer capacity (56 KB) that is kept for the next Update.
const maxRetainedEvents = 1024

// close releases the memory used during the Update. The events stay valid for the caller.
func (tx *Tx) close() {
	tx.commit()
	tx.flushJournals()
	tx.dropHandles()
	tx.held, tx.merges = heldMemory{}, merges{}
	if cap(tx.events) > maxRetainedEvents {
		tx.events = nil
	}
}

// start marks the point that Undo rolls back to.
func (tx *Tx) start(db int) {
	tx.sessions.settle()
	tx.commit()
	tx.op, tx.db, tx.held.active, tx.merges.overwritten = 0, db, false, nil
	tx.undo.start = tx.Savepoint()
}

// Begin starts a request with database db selected. Subsequent changes get a new version and can be
// reverted with Undo.
func (tx *Tx) Begin(db int) {
	tx.start(db)
	tx.version()
}

// BeginNested starts one command of a transaction or script, with database db selected. Subsequent
// changes get a new version. Undo reverts them together with the rest of the request.
func (tx *Tx) BeginNested(db int) {
	tx.sessions.settle()
	tx.op, tx.db = 0, db
	tx.held.active, tx.held.changes, tx.held.credited, tx.held.started = true, 0, 0, tx.work
	tx.held.exempt = tx.alloc.exempt
	tx.version()
}

// version returns the version for the current command's changes, allocating one if necessary.
func (tx *Tx) version() uint64 {
	if tx.op == 0 {
		tx.store.sys.Ops++
		tx.op = tx.store.sys.Ops
	}
	return tx.op
}

// Set stores v at key and returns the entry. expireTime is a cluster time in ms, 0 for no TTL, or
// KeepTTL. Set copies key and takes ownership of v. If expireTime has already passed, Set removes
// the key without recording an event and returns nil.
func (tx *Tx) Set(key []byte, v Value, expireTime int64) *Entry {
	e := tx.set(key, v, v.sum(tx.store.seeds.value), expireTime, update{})
	if e.header != nil {
		tx.work += v.storeWork()
		tx.holdNew(e, v)
	}
	return tx.handle(e)
}

// SetString is like Set, but stores a copy of b as a string.
func (tx *Tx) SetString(key, b []byte, expireTime int64) *Entry {
	if len(b) > MaxCopied {
		b = slices.Clone(b)
	}
	return tx.Set(key, StringValue(b), expireTime)
}

// Move moves the entry's value and TTL to another key in the selected database, overwriting any
// existing key, or to the same key in a database that lacks it. Unlike Delete followed by Set, it
// neither reads a large value nor counts it as new memory.
func (tx *Tx) Move(e *Entry, db int, key []byte) {
	selected, journaling := tx.db, tx.journaling
	defer func() { tx.db, tx.journaling = selected, journaling }()
	if journaling {
		tx.changes = append(tx.changes, Change{Kind: MovedKey, DB: selected, Key: e.keyString(), Other: db, Text: string(key)})
	}
	v := e.borrow()
	if v.typ != TypeString || !e.value.onHeap() {
		v = e.Value()
		tx.work += v.storeWork()
	}
	tx.journaling = false
	tx.remove(e.entry)
	tx.hold(int(e.value.size))
	tx.db = db
	moved := tx.set(key, v, e.sum, e.expireTime, update{})
	delete(tx.held.values, moved)
	delete(tx.merges.last, moved)
}

// set stores v, whose checksum is sum.
func (tx *Tx) set(key []byte, v Value, sum uint64, expireTime int64, u update) entry {
	hash, keys := tx.store.seeds.hash(key), tx.keys()
	e := keys.find(hash, key)
	if e.header != nil && tx.expired(e) {
		e = tx.expire(tx.db, e)
	}
	exists := e.header != nil
	if exists {
		tx.sessions.accessed(e)
	}
	switch {
	case expireTime == KeepTTL && exists:
		expireTime = e.expireTime
	case expireTime == KeepTTL:
		expireTime = 0
	case expireTime != 0 && tx.HasPassed(expireTime):
		if exists {
			tx.remove(e)
		}
		return entry{}
	}
	st := state{value: keys.put(v), sum: sum, expireTime: expireTime, version: tx.version()}
	if exists {
		tx.assign(e, st, u)
	} else {
		e = keys.newEntry(hash, key, st)
		tx.insert(e, u)
	}
	tx.store.touch(e.header, tx.now)
	return e
}

// Replace sets the entry's value and preserves its TTL. If the value is an empty collection, the
// key is removed instead. Replace charges only for a small change, so a caller that changes much of
// a collection must charge for the rest.
func (tx *Tx) Replace(e *Entry, v Value) { tx.replace(e.entry, v, tx.version()) }

// ReplaceMetadata is like Replace for a stream whose entries are unchanged. The key keeps its
// version, so that consumers do not abort transactions that watch it; see Record.ChangedSince.
func (tx *Tx) ReplaceMetadata(e *Entry, v Value) { tx.replace(e.entry, v, e.version) }

func (tx *Tx) replace(e entry, v Value, version uint64) {
	var u update
	if tx.journaling {
		u.effects, u.edited = tx.undo.edits.TakeEffects(v.Body())
	}
	if v.typ != TypeString && v.elements == 0 {
		tx.remove(e)
		return
	}
	tx.holdChanged(e, v)
	tx.work += tx.replaceWork(e, v)
	st := e.state
	st.value, st.sum, st.version = e.keys.put(v), v.sum(tx.store.seeds.value), version
	tx.assign(e, st, u)
}

// SetExpireTime sets the entry's expire time; 0 removes the TTL. It does not copy the value. If
// the time has already passed, the key remains until it is next
// looked up or returned by Store.Expired.
func (tx *Tx) SetExpireTime(e *Entry, expireTime int64) {
	st := e.state
	st.expireTime = expireTime
	st.version = tx.version()
	tx.assign(e.entry, st, update{edited: true, ttlOnly: true})
}

// Delete removes key from the selected database and reports whether it existed.
func (tx *Tx) Delete(key []byte) bool {
	e := tx.Peek(key)
	if e == nil {
		return false
	}
	tx.remove(e.entry)
	return true
}

// Expire removes the key or its expired fields and records the event, but only if the expire time
// is unchanged and has passed. It reports whether it removed anything. It operates on database
// v.DB, not on the selected database.
func (tx *Tx) Expire(v ExpiredKey) bool {
	key := []byte(v.Key)
	e := tx.store.dbs[v.DB].keys.find(tx.store.seeds.hash(key), key)
	if e.header == nil || e.nextExpiry() != v.ExpireTime || !tx.expired(e) {
		return false
	}
	tx.expire(v.DB, e)
	tx.sessions.settle() // charges the work before the caller decides on the next key
	return true
}

// Flush empties database db in O(1) and records a ClassFlushed event.
func (tx *Tx) Flush(db int) {
	tx.saveDatabases()
	tx.work += KeyWork
	old := &tx.store.dbs[db]
	if old.keys.len > 0 || old.keys.removals.digest != 0 {
		tx.work += tableWork
		tx.hold(tableWork)
	}
	if tx.journaling && old.keys.len > 0 {
		tx.changes = append(tx.changes, Change{Kind: FlushedDB, DB: db})
	}
	tx.version()
	epoch := max(old.epoch, old.keys.maxVersion)
	tx.store.total.add(old.keys.used, -1)
	successor := newKeyspace(tx.store.total)
	tx.undo.add(change{kind: flushed, entry: entry{keys: old.keys}, successor: successor})
	*old = database{keys: successor, epoch: epoch}
	tx.keysReplaced("flush", db)
}

// FlushAll flushes every database.
func (tx *Tx) FlushAll() {
	for db := range tx.store.dbs {
		tx.Flush(db)
	}
}

// Swap exchanges two databases in O(1). It changes the version of every key in both databases and
// records a ClassFlushed event for each database. If a session policy for either database has
// tombstones, Swap also has to apply them, which takes O(N) time and can abort the request.
func (tx *Tx) Swap(a, b int) {
	if a == b {
		return
	}
	dbs := tx.store.dbs
	tx.saveDatabases()
	dbs[a].keys, dbs[b].keys = dbs[b].keys, dbs[a].keys
	dbs[a].epoch, dbs[b].epoch = tx.version(), tx.version()
	if tx.journaling {
		tx.changes = append(tx.changes, Change{Kind: SwappedDBs, DB: a, Other: b})
	}
	tx.keysReplaced("swap", a)
	tx.keysReplaced("swap", b)
	tx.sessions.swapped(a, b)
}

func (tx *Tx) saveDatabases() {
	tx.sessions.settle()
	if tx.undo.saveDatabases(tx.store.dbs) {
		tx.work += databaseWork * int64(len(tx.store.dbs))
	}
	// Stop merging later changes into earlier ones. The journal then retains the current values, so
	// their memory can no longer be credited back.
	tx.merges.last, tx.held.values = nil, nil
}

// keysReplaced ends the sessions of a flushed or swapped database and records the event.
func (tx *Tx) keysReplaced(name string, db int) {
	tx.sessions.replaced(db)
	tx.events = append(tx.events, Event{Class: ClassFlushed, Name: name, DB: db})
}

// Notify records a keyspace event for a key in the selected database.
func (tx *Tx) Notify(class Class, name string, key []byte) {
	tx.notify(class, name, tx.db, aliasString(key))
}

// notify records an event with a copy of key. Consecutive events for one key share the copy.
func (tx *Tx) notify(class Class, name string, db int, key string) {
	if n := len(tx.events); n > 0 && tx.events[n-1].Key == key {
		key = tx.events[n-1].Key
	} else {
		key = strings.Clone(key)
		tx.work += int64(len(key)) / 2
		tx.hold(len(key))
	}
	tx.events = append(tx.events, Event{Class: class, Name: name, DB: db, Key: key})
}

// Events returns the events that the Update has recorded so far. They are valid until the next
// change.
func (tx *Tx) Events() []Event { return tx.events }

// Publish records a pub/sub message of class ClassMessage or ClassShardMessage. The message is not
// part of the state. Publish returns the message number, which increases monotonically and is the
// same on all nodes.
func (tx *Tx) Publish(class Class, channel, message []byte) (number uint64) {
	tx.work += int64(len(channel) + len(message))
	tx.hold(recordBytes + len(channel) + len(message))
	number = tx.version()
	event := Event{Class: class, Name: string(message), Key: string(channel), Number: number}
	tx.events = append(tx.events, event)
	if tx.journaling {
		tx.changes = append(tx.changes, Change{Kind: Published, Class: class, Key: event.Key, Text: event.Name})
	}
	return number
}

// ChangeSystem calls fn to modify the system state. fn may modify the maps in s but must not retain
// them. Undo reverts the change. The timestamp and the operation counter never decrease, and the
// hash seed can change only while there are no keys.
func (tx *Tx) ChangeSystem(fn func(s *System)) {
	s := tx.store
	old := s.sys
	tx.undo.saveSystem(old)
	next := old.clone()
	fn(&next)
	next.Timestamp = max(next.Timestamp, old.Timestamp)
	if next.HashSeed != old.HashSeed && !tx.reseed(next.HashSeed) {
		next.HashSeed = old.HashSeed
	}
	next.Ops = max(next.Ops, s.sys.Ops)
	s.sys = next
}

// reseed changes the hash seed and reports whether it succeeded. It fails if the store has any
// keys. The per-shard removal versions are meaningless under a new seed, so reseed flushes every
// database that has such versions. Flushing folds them into the database's epoch.
func (tx *Tx) reseed(seed [2]uint64) bool {
	s := tx.store
	for i := range s.dbs {
		if s.dbs[i].keys.len != 0 {
			return false
		}
	}
	for i := range s.dbs {
		if s.dbs[i].keys.removals.versions != nil {
			tx.Flush(i)
		}
	}
	s.seeds = newSeeds(seed)
	return true
}

// expire removes e from database db if e has expired, or otherwise removes its expired fields. It
// records the event and returns e if it still exists.
func (tx *Tx) expire(db int, e entry) entry {
	if tx.store.sys.hides(e.key()) { // garbage
		tx.remove(e)
		return entry{}
	}
	tx.sessions.accessed(e)
	if e.expired(tx.now) {
		tx.sessions.ending(e, session.Expired)
		tx.remove(e)
		tx.notify(ClassExpired, "expired", db, e.key())
		return entry{}
	}
	fields, ownerField := e.keys.borrow(e.value).Len(), tx.sessions.ownerFieldExpired(e)
	rest := tx.editExpired(e)
	tx.work += expiryWork(e.keys.borrow(e.value), rest)
	tx.replace(e, rest, tx.version())
	tx.sessions.fieldsExpired(e, ownerField)
	tx.notify(ClassHash, EventFieldsExpired, db, e.key())
	tx.events[len(tx.events)-1].Number = uint64(fields - rest.Len())
	if e.linked {
		return e
	}
	tx.notify(ClassGeneric, "del", db, e.key())
	return entry{}
}

func (tx *Tx) insert(e entry, u update) {
	if tx.journaling {
		tx.journalWrite(e, nil, u)
	}
	tx.hold(entryOverhead + len(e.key()))
	tx.undo.add(change{kind: inserted, entry: e})
	e.keys.link(e)
	tx.sessions.written(e, 1, false)
	if strings.Contains(tx.store.sys.Settings.NotifyEvents, "n") {
		tx.notify(ClassNew, "new", tx.db, e.key())
	}
}

func (tx *Tx) assign(e entry, st state, u update) {
	tx.store.dropPruned(e)
	old := e.state
	free := tx.undo.assigning(e, st.value)
	e.keys.assign(e, st)
	if tx.journaling {
		tx.journalWrite(e, &old, u)
	}
	tx.sessions.written(e, 0, u.ttlOnly)
	if free {
		e.keys.free(old.value)
	}
}

// remove deletes an entry and records the removal in the entry's shard. The entry stays readable
// until the command completes.
func (tx *Tx) remove(e entry) {
	if tx.journaling {
		tx.journalRemoval(e)
	}
	tx.store.dropPruned(e)
	delete(tx.merges.last, e) // another key may get the same slot
	delete(tx.held.values, e)
	keys, shard := e.keys, shardOf(e.hash)
	tx.work += removeWork
	tx.version()
	before := keys.removal(shard)
	tx.undo.add(change{kind: removed, entry: e, removal: before})
	keys.unlink(e)
	keys.setRemoval(shard, max(before, e.version))
	tx.sessions.written(e, -1, false)
}
