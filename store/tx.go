package store

import "strings"

// KeepTTL can be passed to Tx.Set as the expire time to preserve the TTL of an existing key.
const KeepTTL = -1

// Tx provides write access to the store. It is valid only inside Update.
type Tx struct {
	Reader
	op         uint64 // version given to changed keys; 0 until Begin or the first change
	rng        uint64 // generator state for Random64
	events     []Event
	last       *Entry // most recently changed entry; likely the subject of the next event
	undo       undo
	held       heldMemory
	journaling bool
	changes    []Change
	merges     merges
}

func (tx *Tx) open(now int64, seed uint64) {
	tx.Meter, tx.now, tx.rng = newMeter(MaxWork), now, seed
	clear(tx.events) // release the key strings
	tx.events = tx.events[:0]
	tx.journaling = len(tx.store.journals) > 0
	tx.start(0)
}

// maxRetainedEvents is the largest event buffer capacity (56 KB) that is kept for the next Update.
const maxRetainedEvents = 1024

// close releases the memory used during the Update. The events stay valid for the caller.
func (tx *Tx) close() {
	tx.flushJournals()
	tx.undo.reset()
	tx.last, tx.held, tx.merges = nil, heldMemory{}, merges{}
	if cap(tx.events) > maxRetainedEvents {
		tx.events = nil
	}
}

// start marks the point that Undo rolls back to.
func (tx *Tx) start(db int) {
	tx.undo.reset()
	tx.op, tx.db, tx.held.active, tx.merges.overwritten = 0, db, false, nil
	tx.undo.start = tx.Savepoint()
}

// Begin starts a command with database db selected. Subsequent changes get a new version and can be
// reverted with Undo.
func (tx *Tx) Begin(db int) {
	tx.start(db)
	tx.version()
}

// BeginNested starts a command within the current one, with database db selected. Subsequent
// changes get a new version. Undo reverts them together with the rest of the outer command.
func (tx *Tx) BeginNested(db int) {
	tx.op, tx.db, tx.held.active = 0, db, true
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
	e := tx.set(key, v, expireTime)
	if e != nil {
		tx.holdNew(e, v)
	}
	return e
}

// Move moves the entry's value and TTL to the given key in database db, overwriting any existing
// key. Unlike Delete followed by Set, it does not count the value as new memory.
func (tx *Tx) Move(e *Entry, db int, key []byte) {
	selected := tx.db
	tx.remove(e)
	tx.db = db
	moved := tx.set(key, e.Value(), e.expireTime)
	delete(tx.held.values, moved)
	tx.db = selected
}

func (tx *Tx) set(key []byte, v Value, expireTime int64) *Entry {
	hash := tx.store.seeds.hash(key)
	e := tx.lookup(hash, key)
	switch {
	case expireTime == KeepTTL && e != nil:
		expireTime = e.expireTime
	case expireTime == KeepTTL:
		expireTime = 0
	case expireTime != 0 && tx.HasPassed(expireTime):
		if e != nil {
			tx.remove(e)
		}
		return nil
	}
	tx.work += v.storeWork()
	st := state{value: v, sum: v.sum(tx.store.seeds.value), expireTime: expireTime, version: tx.version()}
	if e == nil {
		e = &Entry{hash: hash, key: string(key), state: st}
		tx.insert(tx.keys(), e)
	} else {
		tx.assign(e, st)
	}
	tx.store.touch(e, tx.now)
	return e
}

// Append appends a copy of suffix to e, which must hold a string, in amortized O(len(suffix)).
func (tx *Tx) Append(e *Entry, suffix []byte) {
	tx.work += int64(len(suffix)) / 2
	st := e.state
	longer := append(e.value.withCapacity(), suffix...)
	st.value = StringValue(longer)
	st.value.capacity = uint32(cap(longer))
	st.sum = st.value.extendedSum(e.sum, int(e.value.size), tx.store.seeds.value)
	st.version = tx.version()
	tx.holdNew(e, st.value)
	tx.assign(e, st)
}

// Replace sets the entry's value and preserves its TTL. If the value is an empty collection, the
// key is removed instead. Replace charges only for a small change, so a caller that changes much of
// a collection must charge for the rest.
func (tx *Tx) Replace(e *Entry, v Value) {
	if v.typ != TypeString && v.elements == 0 {
		tx.remove(e)
		return
	}
	tx.holdChanged(e, v)
	tx.work += v.storeWork()
	st := e.state
	st.value, st.sum, st.version = v, v.sum(tx.store.seeds.value), tx.version()
	tx.assign(e, st)
}

// SetExpireTime sets the entry's expire time; 0 removes the TTL. It is O(1) and does not allocate
// if the key already had a TTL. If the time has already passed, the key remains until it is next
// looked up or returned by Store.Expired.
func (tx *Tx) SetExpireTime(e *Entry, expireTime int64) {
	st := e.state
	st.expireTime = expireTime
	st.version = tx.version()
	tx.assign(e, st)
}

// Delete removes key from the selected database and reports whether it existed.
func (tx *Tx) Delete(key []byte) bool {
	e := tx.Peek(key)
	if e == nil {
		return false
	}
	tx.remove(e)
	return true
}

// Expire removes the key or its expired fields and records the event, but only if the expire time
// is unchanged and has passed. It reports whether it removed anything. It operates on database
// v.DB, not on the selected database.
func (tx *Tx) Expire(v ExpiredKey) bool {
	key := []byte(v.Key)
	e := tx.store.dbs[v.DB].keys.find(tx.store.seeds.hash(key), key)
	if e == nil || e.nextExpiry() != v.ExpireTime || !tx.expired(e) {
		return false
	}
	tx.expire(v.DB, e)
	return true
}

// Flush empties database db in O(1) and records a ClassFlushed event.
func (tx *Tx) Flush(db int) {
	tx.saveDatabases()
	tx.work += KeyWork
	old := &tx.store.dbs[db]
	if old.keys.len > 0 || old.keys.removalsDigest != 0 {
		tx.work += tableWork
		tx.hold(tableWork)
	}
	if tx.journaling && old.keys.len > 0 {
		tx.changes = append(tx.changes, Change{Kind: FlushedDB, DB: db})
	}
	tx.version()
	epoch := max(old.epoch, old.keys.maxVersion)
	*tx.store.total -= old.keys.bytes
	*old = database{keys: newKeyspace(tx.store.total), epoch: epoch}
	tx.last = nil
	tx.notifyFlushed("flush", db)
}

// FlushAll flushes every database.
func (tx *Tx) FlushAll() {
	for db := range tx.store.dbs {
		tx.Flush(db)
	}
}

// Swap exchanges two databases in O(1). It changes the version of every key in both databases and
// records a ClassFlushed event for each database.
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
	tx.notifyFlushed("swap", a)
	tx.notifyFlushed("swap", b)
}

func (tx *Tx) saveDatabases() {
	if tx.undo.saveDatabases(tx.store.dbs) {
		tx.work += databaseWork * int64(len(tx.store.dbs))
	}
	// Stop merging later changes into earlier ones. The journal then retains the current values, so
	// their memory can no longer be credited back.
	tx.merges.last, tx.held.values = nil, nil
}

func (tx *Tx) notifyFlushed(name string, db int) {
	tx.events = append(tx.events, Event{Class: ClassFlushed, Name: name, DB: db})
}

// Notify records a keyspace event for a key in the selected database.
func (tx *Tx) Notify(class Class, name string, key []byte) {
	var text string
	if tx.last != nil && tx.last.key == string(key) {
		text = tx.last.key
	} else {
		text = string(key)
		tx.hold(len(key))
	}
	tx.events = append(tx.events, Event{Class: class, Name: name, DB: tx.db, Key: text})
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
		if s.dbs[i].keys.removals != nil {
			tx.Flush(i)
		}
	}
	s.seeds = newSeeds(seed)
	return true
}

// expire removes e from database db if e has expired, or otherwise removes its expired fields. It
// records the event and returns e if it still exists.
func (tx *Tx) expire(db int, e *Entry) *Entry {
	if e.expired(tx.now) {
		tx.remove(e)
		tx.events = append(tx.events, Event{Class: ClassExpired, Name: "expired", DB: db, Key: e.key})
		return nil
	}
	rest := e.value.withoutExpired(tx.now, tx.store.seeds.value)
	tx.work += expiryWork(e.value, rest)
	tx.Replace(e, rest)
	tx.events = append(tx.events, Event{Class: ClassHash, Name: "hexpired", DB: db, Key: e.key})
	if e.keyspace != nil {
		return e
	}
	tx.events = append(tx.events, Event{Class: ClassGeneric, Name: "del", DB: db, Key: e.key})
	return nil
}

func (tx *Tx) insert(keys *keyspace, e *Entry) {
	if tx.journaling {
		tx.journalChange(keys, e, Content{}, e.content())
	}
	tx.hold(entryOverhead + len(e.key))
	tx.undo.add(change{kind: inserted, entry: e, keys: keys})
	keys.link(e)
	keys.arm(e, tx.store.sys.Timestamp)
	tx.last = e
	if strings.Contains(tx.store.sys.Settings.NotifyEvents, "n") {
		tx.events = append(tx.events, Event{Class: ClassNew, Name: "new", DB: tx.db, Key: e.key})
	}
}

func (tx *Tx) assign(e *Entry, st state) {
	if tx.journaling {
		tx.journalChange(e.keyspace, e, e.content(), st.content())
	}
	tx.store.dropPruned(e)
	// Only the entry's first change since the savepoint needs an undo record.
	if e.version <= tx.undo.ops {
		tx.undo.add(change{kind: assigned, entry: e, keys: e.keyspace, state: e.state})
	}
	e.keyspace.assign(e, st)
	e.keyspace.arm(e, tx.store.sys.Timestamp)
	tx.last = e
}

// remove deletes an entry and records the removal in the entry's shard.
func (tx *Tx) remove(e *Entry) {
	if tx.journaling {
		tx.journalChange(e.keyspace, e, e.content(), Content{})
	}
	tx.store.dropPruned(e)
	keys, shard := e.keyspace, shardOf(e.hash)
	tx.work += removeWork
	tx.version()
	before := keys.removal(shard)
	tx.undo.add(change{kind: removed, entry: e, keys: keys, removal: before})
	keys.unlink(e)
	keys.setRemoval(shard, max(before, e.version))
	tx.last = e
}
