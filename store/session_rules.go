package store

import (
	"cmp"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/ownerpath"
	"github.com/holdfast/holdfast/store/session"
)

// sessionRules enforces the session policies for a Tx:
//
//  1. A session begins when a key gets an owner.
//  2. It ends when the key is removed or gets another owner or none, and leaves a tombstone.
//  3. While the tombstone is in effect, a write of the same owner or of an unreadable value removes
//     the key.
//  4. A session expires at most MAXAGE after it began.
//  5. If a new session puts its owner over MAXPEROWNER, the owner's oldest sessions are ended.
//
// Writes are collected and evaluated when their command has finished, so only a command's net
// effect counts. Expiry and eviction end a session immediately, because the same command may write
// the key again. A cluster that rejects writes applies only the first two rules, because its keys
// must stay equal to its peer's.
type sessionRules struct {
	tx      *Tx
	pending []keyWrite
	since   int64 // see Tx.BackdateSessions
	owner   [ownerScratch]byte
}

// ownerScratch is the length of the longest owner that is read without allocating.
const ownerScratch = 256

// keyWrite records that the current command has changed or removed a key in a policy's scope.
type keyWrite struct {
	table   *session.Table
	entry   entry
	ttlOnly bool
	began   bool // set by evaluate
}

// Costs of session policies. See Meter.
const (
	// maxOwnerWork limits the work of reading one value's owner. A write that exceeds it fails;
	// otherwise a visitor could hide a session by inflating it.
	maxOwnerWork = 50 << 20

	sessionLookupWork = 1500
	sessionNameWork   = 3              // per byte of a key name, for its ID
	sessionRecordWork = 200            // per record that is read sequentially
	sessionChangeWork = 4 * ChangeWork // to add or remove a session or a tombstone
	sessionTableWork  = 512            // per table saved for Undo
)

// tableFor returns the table of the policy that applies to e, or nil.
func (x *sessionRules) tableFor(e entry) *session.Table {
	s := x.tx.store
	for i := range s.sessions {
		if t := &s.sessions[i]; s.dbs[t.Policy.DB].keys == e.keys && t.Policy.Matches(e.key()) {
			return t
		}
	}
	return nil
}

// indexed reports whether t accounts for e, as opposed to waiting for the scan to reach it.
func indexed(t *session.Table, e entry) bool {
	return t.State != session.Indexing || e.position() < t.Cursor
}

func (x *sessionRules) enforcing() bool { return x.tx.store.sys.Primacy.IsPrimary() }

// save must be called before any table is changed.
func (x *sessionRules) save() {
	if tables := x.tx.store.sessions; x.tx.undo.saveSessions(tables) {
		x.tx.work += sessionTableWork * int64(len(tables))
	}
}

// edit prepares and charges for adding or removing n sessions or tombstones.
func (x *sessionRules) edit(n int) *collection.Log {
	x.save()
	x.tx.work += sessionChangeWork * int64(n)
	x.tx.hold(2 * recordBytes * n)
	return &x.tx.undo.edits
}

// lookup returns the session that e holds. If there is none, only the result's Key is set.
func (x *sessionRules) lookup(t *session.Table, e entry) (s session.Session, found bool) {
	x.tx.work += sessionLookupWork + sessionNameWork*int64(len(e.key()))
	key := session.Key{ID: session.IDOf(aliasBytes(e.key())), Hash: e.hash}
	s, found = t.Session(key)
	s.Key = key
	return s, found
}

func (x *sessionRules) readOwner(t *session.Table, e entry) valueOwner {
	v := x.tx.store.seeds.readOwner(&t.Policy.Scope, e.keys.borrow(e.value), x.owner[:0])
	x.tx.work += v.work
	return v
}

// accessed must be called before an existing entry is changed or handed to a command. It indexes
// the entry ahead of the scan, so that a logout leaves a tombstone as soon as the policy exists. A
// command that has exceeded the work limit will be undone, so its lookups read no more values.
func (x *sessionRules) accessed(e entry) {
	if t := x.tableFor(e); t != nil && !indexed(t, e) && e.version != x.tx.op && x.tx.Left() >= 0 {
		x.adopt(t, e)
	}
}

// adopt begins a session for a key that predates the policy, unless it has one or has no owner. The
// session is valid only if the kind is Owned.
func (x *sessionRules) adopt(t *session.Table, e entry) (session.Session, ownerpath.Kind) {
	s, found := x.lookup(t, e)
	if found {
		return s, ownerpath.Owned
	}
	v := x.readOwner(t, e)
	if v.kind == ownerpath.Owned {
		s = x.begin(t, s.Key, v.owner, x.tx.now)
	}
	return s, v.kind
}

func (x *sessionRules) begin(t *session.Table, key session.Key, owner session.Owner, since int64) session.Session {
	s := session.Session{Key: key, Owner: owner, Since: since, Op: x.tx.version()}
	t.Begin(x.edit(1), &s)
	return s
}

func (x *sessionRules) end(t *session.Table, s *session.Session, cause session.Cause) {
	if limit := t.Policy.Cap(s.Since, 0); cause == session.Expired && limit != 0 && limit <= x.tx.now {
		cause = session.MaxAge
	}
	t.End(x.edit(2), s, cause, x.tx.now)
}

// ending ends the session of an entry that is about to expire or be evicted.
func (x *sessionRules) ending(e entry, cause session.Cause) {
	if t := x.tableFor(e); t != nil {
		if s, found := x.lookup(t, e); found {
			x.end(t, &s, cause)
		}
	}
}

// fieldsExpired must be called right after the expired fields of a hash were removed. It ends the
// session if the field with the owner was among them. Otherwise the owner is unchanged, so the
// write needs no evaluation, which could be expensive.
func (x *sessionRules) fieldsExpired(e entry) {
	t := x.tableFor(e)
	if t == nil {
		return
	}
	if e.linked {
		if text, readable := x.tx.store.seeds.ownerText(&t.Policy.Scope, e.keys.borrow(e.value)); !readable || len(text) > 0 {
			x.pending = x.pending[:len(x.pending)-1]
			return
		}
	}
	x.ending(e, session.Expired)
}

// written records a change to e. added is the resulting change in the number of keys.
func (x *sessionRules) written(e entry, added int64, ttlOnly bool) {
	t := x.tableFor(e)
	if t == nil || ttlOnly && t.Policy.MaxAge == 0 {
		return
	}
	if added != 0 && indexed(t, e) {
		x.save()
		t.Keys += added
	}
	x.pending = append(x.pending, keyWrite{table: t, entry: e, ttlOnly: ttlOnly})
}

// enforce evaluates the pending writes. If bounded is set, it stops when the work limit is
// exceeded, and the caller must then undo the command.
func (x *sessionRules) enforce(bounded bool) {
	// The changes that the rules make are appended to x.pending, but need no evaluation.
	writes := x.pending
	proceed := func(i int) bool { return i < len(writes) && (!bounded || x.tx.Left() >= 0) }
	for i := 0; proceed(i); i++ {
		writes[i].began = x.evaluate(&writes[i])
	}
	for i := 0; proceed(i) && x.since == 0; i++ { // a restored session is not a login
		if w := &writes[i]; w.began && w.table.Policy.MaxPerOwner != 0 && x.enforcing() {
			x.limitOwner(w.table, w.entry)
		}
	}
	x.reset()
}

// settle evaluates any writes that are still pending. It must be called before their entries are
// freed and before tables or keyspaces are replaced.
func (x *sessionRules) settle() {
	if len(x.pending) > 0 {
		x.enforce(false)
	}
}

// reset discards the pending writes.
func (x *sessionRules) reset() {
	clear(x.pending)
	if x.pending, x.since = x.pending[:0], 0; cap(x.pending) > maxRetainedChanges {
		x.pending = nil
	}
}

// evaluate applies rules 1 to 4 to the current state of a written key, and reports whether a
// session has begun.
func (x *sessionRules) evaluate(w *keyWrite) (began bool) {
	t, e := w.table, w.entry
	s, found := x.lookup(t, e)
	switch {
	case !e.linked:
		// If the command has recreated the key, a later write covers it.
		if found && e.keys.find(e.hash, aliasBytes(e.key())).header == nil {
			x.end(t, &s, session.Deleted)
		}
		return false
	case w.ttlOnly:
		if found {
			x.cap(t, e, &s)
		}
		return false
	}
	v := x.readWritten(t, e)
	same := found && v.kind == ownerpath.Owned && v.owner == s.Owner
	blocked := !same && x.blocks(t, s.Key, &v)
	if same || found && v.kind == ownerpath.Unreadable && !blocked {
		x.cap(t, e, &s)
		return false
	}
	if found {
		x.end(t, &s, session.Overwritten)
	}
	switch {
	case blocked:
		x.save()
		t.Blocked++
		x.remove(t, e, ClassGeneric, "del")
	case v.kind == ownerpath.Owned:
		s = x.begin(t, s.Key, v.owner, cmp.Or(x.since, x.tx.now))
		x.cap(t, e, &s)
		return true
	}
	return false
}

// readWritten reads the owner of a value that the command has written.
func (x *sessionRules) readWritten(t *session.Table, e entry) valueOwner {
	v := x.readOwner(t, e)
	if v.work > maxOwnerWork && x.enforcing() {
		x.tx.Abort(resp.ErrSessionValue)
	}
	if v.kind == ownerpath.Unreadable {
		x.save()
		t.Unreadable++
	}
	return v
}

// blocks reports whether rule 3 applies to a write.
func (x *sessionRules) blocks(t *session.Table, key session.Key, v *valueOwner) bool {
	if v.kind == ownerpath.Anonymous || !x.enforcing() {
		return false
	}
	var owner *session.Owner
	if v.kind == ownerpath.Owned {
		owner = &v.owner
	}
	blocks, examined := t.Blocks(key, owner, x.tx.now)
	x.tx.work += sessionLookupWork + waiterWork*int64(examined)
	return blocks
}

// cap applies rule 4 and reports whether it changed the expire time.
func (x *sessionRules) cap(t *session.Table, e entry, s *session.Session) bool {
	capped := t.Policy.Cap(s.Since, e.expireTime)
	if capped == e.expireTime || !x.enforcing() {
		return false
	}
	x.tx.SetExpireTime(&Entry{entry: e}, capped)
	return true
}

// limitOwner applies rule 5 to the owner of the session that has just begun in e.
func (x *sessionRules) limitOwner(t *session.Table, e entry) {
	begun, found := x.lookup(t, e)
	limit := int(t.Policy.MaxPerOwner)
	if !found || t.Count(begun.Owner) <= limit {
		return
	}
	live := x.dropExpired(t, t.Oldest(begun.Owner, limit+session.MaxBatch))
	live = slices.DeleteFunc(live, func(s session.Session) bool { return s.Key == begun.Key })
	excess := max(t.Count(begun.Owner)-limit, 0)
	x.endAll(t, live[:min(len(live), excess, session.MaxBatch)], session.MaxPerOwner)
}

// dropExpired ends the sessions in list whose keys have expired, and returns the others.
func (x *sessionRules) dropExpired(t *session.Table, list []session.Session) []session.Session {
	x.tx.work += sessionRecordWork * int64(len(list))
	return slices.DeleteFunc(list, func(s session.Session) bool {
		e := x.tx.store.entryOf(t, &s)
		if !e.expired(x.tx.now) {
			return false
		}
		x.end(t, &s, session.Expired)
		x.remove(t, e, ClassExpired, "expired")
		return true
	})
}

// endAll ends the given sessions and deletes their keys.
func (x *sessionRules) endAll(t *session.Table, list []session.Session, cause session.Cause) {
	for i := range list {
		x.end(t, &list[i], cause)
		x.remove(t, x.tx.store.entryOf(t, &list[i]), ClassGeneric, "del")
	}
}

// remove deletes a key and records the event. Its cost does not depend on the length of the name.
func (x *sessionRules) remove(t *session.Table, e entry, class Class, event string) {
	x.tx.remove(e)
	x.tx.events = append(x.tx.events, Event{Class: class, ByPolicy: true, Name: event, DB: t.Policy.DB, Key: e.keyString()})
}

// entryOf returns the entry of a session in t. It computes IDs only if keys have the same hash.
func (s *Store) entryOf(t *session.Table, of *session.Session) (found entry) {
	keys := s.dbs[t.Policy.DB].keys
	for e := keys.bucket(of.Hash); e.header != nil; e = keys.entry(e.next) {
		if e.hash == of.Hash && (found.header == nil || session.IDOf(aliasBytes(e.key())) == of.ID) {
			found = e
		}
	}
	return found
}

// replaced ends all sessions in a database that has just been flushed or swapped.
func (x *sessionRules) replaced(db int) {
	s := x.tx.store
	for i := range s.sessions {
		if t := &s.sessions[i]; t.Policy.DB == db {
			x.save()
			t.Ended[session.Flushed] += t.Stats().Sessions
			if t.Reindex(); s.dbs[db].keys.len == 0 {
				t.State = session.Ready
			}
		}
	}
}

// promoted schedules rule 4 for all sessions when the cluster starts accepting writes.
func (x *sessionRules) promoted() {
	for i := range x.tx.store.sessions {
		if t := &x.tx.store.sessions[i]; t.Policy.MaxAge != 0 {
			x.save()
			t.Rescan()
		}
	}
}

// scan advances a table's scan until it is complete or the Tx has done the given total work.
func (x *sessionRules) scan(t *session.Table, until int64) {
	tx := x.tx
	defer tx.Select(tx.db)
	tx.Select(t.Policy.DB)
	for t.State != session.Ready && tx.work < until {
		x.save()
		t.Cursor = tx.Scan(t.Cursor, 1, func(e *Entry) {
			if t.Policy.Matches(e.key()) {
				x.visit(t, e.entry)
			}
		})
		if t.Cursor == 0 {
			t.State = session.Ready
		}
	}
}

func (x *sessionRules) visit(t *session.Table, e entry) {
	s, kind := x.adopt(t, e)
	if t.State == session.Indexing {
		if t.Keys++; kind == ownerpath.Unreadable {
			t.Unreadable++
		}
	}
	if kind == ownerpath.Owned && x.cap(t, e, &s) {
		x.tx.notify(ClassGeneric, "expire", t.Policy.DB, e.key())
	}
}
