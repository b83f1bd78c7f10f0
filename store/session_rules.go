package store

import (
	"cmp"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/ownerpath"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/session"
)

// sessionRules enforces the session policies for a Tx:
//
//  1. A session begins when a key gets an owner.
//  2. It ends when the key is removed or gets another owner or none, and leaves a tombstone.
//  3. While the tombstone is in effect, a write of the same owner or of an unreadable value removes
//     the key, as does the creation of an anonymous hash. So does a write that would begin a
//     session of a blocked owner.
//  4. A session expires at most MAXAGE after it began.
//  5. If a new session puts its owner over MAXPEROWNER, the owner's oldest sessions are ended.
//
// Writes are collected and evaluated when their command has finished, so only a command's net
// effect counts. Expiry and eviction end a session immediately, because the same command may write
// the key again. A cluster that rejects writes applies only the first two rules, because its keys
// must stay equal to its peer's. For the same reason, a shard only tracks the sessions of staged
// keys, and gets their tombstones from the migration's source.
type sessionRules struct {
	tx      *Tx
	pending []keyWrite
	since   int64 // see Tx.BackdateSessions
	owner   [ownerScratch]byte
	// memoryLimit is the MemoryBudget.Limit of the log entry.
	memoryLimit int64
}

// ownerScratch is the length of the longest owner that is read without allocating.
const ownerScratch = 256

// keyWrite records that the current command has changed or removed a key in a policy's scope.
type keyWrite struct {
	table   *session.Table
	entry   entry
	created bool
	ttlOnly bool
	began   bool // set by evaluate
}

// Costs of session policies. See Meter.
const (
	// maxOwnerWork limits the work of reading one value's owner. A write that exceeds it fails;
	// otherwise a visitor could hide a session by inflating it.
	maxOwnerWork = 50 << 20

	sessionLookupWork = 1500
	sessionHashWork   = 3              // per byte of the name of a key or an owner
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

func (x *sessionRules) enforcing() bool { return x.tx.store.sys.Primacy.IsPrimary() && !x.tx.staging }

// enforcingOn reports whether the rules may remove a key.
func (x *sessionRules) enforcingOn(key string) bool {
	return x.enforcing() && x.tx.store.sys.holds(key)
}

// save must be called before any table is changed.
func (x *sessionRules) save() {
	if tables := x.tx.store.sessions; x.tx.undo.saveSessions(tables) {
		x.tx.work += sessionTableWork * int64(len(tables))
	}
}

// edit prepares and charges for adding or removing n sessions or tombstones.
func (x *sessionRules) edit(n int) *session.Log {
	x.save()
	x.tx.work += sessionChangeWork * int64(n)
	x.tx.hold(2 * recordBytes * n)
	return &x.tx.undo.records
}

// lookup returns the session that e holds. If there is none, only the result's Key is set.
func (x *sessionRules) lookup(t *session.Table, e entry) (s session.Session, found bool) {
	x.tx.work += sessionLookupWork + sessionHashWork*int64(len(e.key()))
	key := session.Key{ID: session.IDOf(aliasBytes(e.key())), Hash: e.hash}
	s, found = t.Session(key)
	s.Key = key
	return s, found
}

func (x *sessionRules) readOwner(t *session.Table, e entry) valueOwner {
	v := x.tx.store.seeds.readOwner(&t.Policy.Scope, e.keys.borrow(e.value), x.tx.Level(), x.owner[:0])
	x.tx.work += v.work
	return v
}

// accessed must be called before an existing entry is changed or handed to a command. It indexes
// the entry ahead of the scan, so that a logout leaves a tombstone as soon as the policy exists. A
// command that has exceeded the work limit will be undone, so its lookups read no more values.
func (x *sessionRules) accessed(e entry) {
	t := x.tableFor(e)
	if t == nil || indexed(t, e) || e.version == x.tx.op || x.tx.Left() < 0 {
		return
	}
	if s, found := x.lookup(t, e); !found {
		if v := x.readOwner(t, e); v.kind == ownerpath.Owned && !x.isLate(t, e.key(), s.ID, &v) && !x.isBlocked(t, e, v.owner) {
			x.begin(t, s.Key, v.owner, x.tx.now)
		}
	}
}

func (x *sessionRules) begin(t *session.Table, key session.Key, owner session.Owner, since int64) session.Session {
	s := session.Session{Key: key, Owner: owner, Since: since, Op: x.tx.version()}
	t.Begin(x.edit(1), &s)
	return s
}

// end ends the session in e.
func (x *sessionRules) end(t *session.Table, e entry, s *session.Session, cause session.Cause) {
	x.setUnreadable(t, s.Key, false)
	if !x.tx.store.sys.holds(e.key()) {
		t.Remove(x.edit(1), s)
		return
	}
	if limit := t.Policy.Cap(s.Since, 0); cause == session.Expired && limit != 0 && limit <= x.tx.now {
		cause = session.MaxAge
	}
	t.End(x.edit(1), s, cause)
	t.Activity.Ended(cause, x.tx.now)
	x.addTombstone(t, s.ID.WithSlot(e.key()), s.Owner, cause)
	if key := e.key(); session.IsRackKey(key) { // a request in flight may be making a copy
		x.tx.work += sessionHashWork * int64(len(key))
		x.addTombstone(t, session.RackCopyID(key), s.Owner, cause)
	}
}

func (x *sessionRules) addTombstone(t *session.Table, id session.TombstoneID, owner session.Owner, cause session.Cause) {
	// A standby receives a revocation's tombstone, followed by the deletion of the key. The
	// deletion must not replace that tombstone with an ordinary one.
	if !x.enforcing() && x.tx.Level() >= 2 && t.IsRevoked(id, owner, x.tx.now) {
		return
	}

	ts, added := t.AddTombstone(x.edit(1), id, owner, cause, x.tx.now)
	if added && cause == session.Revoked {
		x.replicate(t, ts)
	}
	x.trim(t)
}

// block blocks an owner for the given time, or lifts the block if that is 0.
func (x *sessionRules) block(t *session.Table, owner session.Owner, seconds int64) {
	// Applications revoke with a short block, which a request in flight could otherwise use to cut
	// an operator's block short.
	until := x.tx.now + seconds*1000
	if x.tx.Level() >= 2 && seconds != 0 && t.IsBlocked(owner, until) {
		return
	}

	ts := t.Block(x.edit(2), owner, until)
	if seconds == 0 {
		// From level 2, this removes the block, so a standby's full sync does not include it.
		ts = ts.Lifted()
		t.MergeTombstone(x.edit(0), ts, x.tx.Level())
	}
	x.replicate(t, ts)
	x.trim(t)
}

// extendTombstones makes the tombstones of the owner's ended sessions last as long as a revocation.
// An attacker could otherwise evade the revocation by logging out first.
func (x *sessionRules) extendTombstones(t *session.Table, owner session.Owner) {
	if x.tx.Level() < 2 || t.Policy.Tombstone == 0 {
		return
	}
	x.replicate(t, t.MarkRevoked(x.edit(2), owner, x.tx.now))
	x.trim(t)
}

// replicate sends a tombstone that does not follow from the changes of keys to any standby.
func (x *sessionRules) replicate(t *session.Table, ts session.Tombstone) {
	if x.tx.journaling {
		record := appendTombstoneRecord(nil, t.Policy.Name, ts)
		x.tx.changes = append(x.tx.changes, Change{Kind: SessionRecords, Text: string(record)})
	}
}

// trim makes room for the tombstone that has just been added. MaintainSessions removes any further
// excess.
func (x *sessionRules) trim(t *session.Table) {
	const maxAttempts = 4 // an attempt frees nothing if it only promotes a tombstone or marks a gap
	before := t.TombstoneBytes()
	for range maxAttempts {
		if t.TombstoneBytes() < before || !exceedsShare(x.tx.store, t, x.memoryLimit) {
			return
		}
		t.DropTombstone(x.edit(1), x.tx.now, x.tx.Level())
	}
}

// markIncomplete records that sessions have just ended without leaving tombstones. A standby gets
// the marker from its primary.
func (x *sessionRules) markIncomplete(t *session.Table) {
	if t.Policy.Tombstone != 0 && x.enforcing() && x.tx.Level() >= 2 {
		x.replicate(t, t.MarkIncomplete(x.edit(2), x.tx.now))
	}
}

// setUnreadable records whether the owner of a key cannot be read.
func (x *sessionRules) setUnreadable(t *session.Table, key session.Key, unreadable bool) {
	if t.IsUnreadable(key) != unreadable {
		t.SetUnreadable(x.edit(1), key, unreadable)
	}
}

// ending ends the session of an entry that has been removed or is about to be.
func (x *sessionRules) ending(e entry, cause session.Cause) {
	if t := x.tableFor(e); t != nil {
		if s, found := x.lookup(t, e); found {
			x.end(t, e, &s, cause)
		} else {
			x.setUnreadable(t, s.Key, false)
		}
	}
}

// ownerFieldExpired reports whether e is a hash in which a field that an owner path reads has
// expired.
func (x *sessionRules) ownerFieldExpired(e entry) bool {
	t := x.tableFor(e)
	return t != nil && slices.ContainsFunc(t.Policy.Owners, func(path *ownerpath.Path) bool {
		field, _ := x.tx.store.seeds.ownerField(path, e.keys.borrow(e.value))
		return field.ExpireTime != 0 && field.ExpireTime <= x.tx.now
	})
}

// fieldsExpired must be called right after the expired fields of a hash were removed. It ends the
// session if the key has lost its owner. Unless an owner path reads one of those fields, the write
// needs no evaluation, which could be expensive.
func (x *sessionRules) fieldsExpired(e entry, ownerField bool) {
	t := x.tableFor(e)
	switch {
	case t == nil:
	case !e.linked:
		x.ending(e, session.Expired)
	case !ownerField:
		x.pending = x.pending[:len(x.pending)-1]
	default:
		if s, found := x.lookup(t, e); found {
			if v := x.readOwner(t, e); !x.continues(t, e, &s, &v) {
				x.end(t, e, &s, session.Expired)
			}
		}
	}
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
	x.pending = append(x.pending, keyWrite{table: t, entry: e, created: added > 0, ttlOnly: ttlOnly})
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
	if !e.linked {
		// If the command has recreated the key, a later write covers it.
		if e.keys.find(e.hash, aliasBytes(e.key())).header == nil {
			x.ending(e, session.Deleted)
		}
		return false
	}
	s, found := x.lookup(t, e)
	if !w.ttlOnly {
		v := x.readOwner(t, e)
		if v.work > maxOwnerWork && x.enforcing() {
			x.tx.Abort(resp.ErrSessionValue)
		}
		if !found || !x.retain(t, e, &s, &v) {
			v.fragment = w.created && e.value.typ() == TypeHash
			s, found = x.admit(t, e, s.Key, &v)
			began = found
		}
	}
	if began && x.tx.SlotMap() != nil && session.RackCopyLeavesSlot(e.key()) && x.enforcing() {
		x.tx.Abort(session.ErrRackSharded)
	}
	if found {
		x.cap(t, e, &s)
	}
	return began
}

// retain applies rule 2 to a key that holds session s and now has the value v. It reports whether
// the session continues.
func (x *sessionRules) retain(t *session.Table, e entry, s *session.Session, v *valueOwner) bool {
	if !x.continues(t, e, s, v) {
		x.end(t, e, s, session.Overwritten)
		return false
	}

	// An unreadable value stays with the previous owner, but may just as well be somebody else's
	// login.
	if x.tx.Level() >= 2 {
		x.setUnreadable(t, s.Key, v.reported() == ownerpath.Unreadable)
	}
	return true
}

// continues reports whether a write of v leaves its key with the same session.
func (x *sessionRules) continues(t *session.Table, e entry, s *session.Session, v *valueOwner) bool {
	if v.kind == ownerpath.Unreadable {
		return !x.isLate(t, e.key(), s.ID, v)
	}
	return v.kind == ownerpath.Owned && v.owner == s.Owner
}

// admit applies rules 1 and 3 to a key that holds no session, and returns the session that has
// begun, if any.
func (x *sessionRules) admit(t *session.Table, e entry, key session.Key, v *valueOwner) (s session.Session, began bool) {
	late, owned := x.isLate(t, e.key(), key.ID, v), v.kind == ownerpath.Owned
	x.setUnreadable(t, key, v.kind == ownerpath.Unreadable && !late)
	switch {
	case late && owned && !t.IsBlocked(v.owner, x.tx.now):
		x.save()
		t.Activity.Discarded(key, x.tx.now)
	case late:
	case !owned:
		return s, false
	case x.isBlocked(t, e, v.owner) || x.evadesMaxAge(t, e, v.owner):
		x.addTombstone(t, key.ID.WithSlot(e.key()), v.owner, session.Deleted) // the request may save the session again
	default:
		x.setUnreadable(t, key, v.doubtful)
		return x.begin(t, key, v.owner, cmp.Or(x.since, x.tx.now)), true
	}
	x.save()
	t.Blocked++
	x.remove(t, e, ClassGeneric, "del")
	return s, false
}

// evadesMaxAge reports whether e is a copy that Rack has made of another of the owner's sessions.
func (x *sessionRules) evadesMaxAge(t *session.Table, e entry, owner session.Owner) bool {
	if t.Policy.MaxAge == 0 || !session.IsRackKey(e.key()) || !x.enforcingOn(e.key()) {
		return false
	}
	return slices.ContainsFunc(t.Oldest(owner, session.MaxBatch), func(s session.Session) bool {
		x.tx.work += sessionLookupWork
		original := x.tx.store.entryOf(t, &s) // missing if the same command has removed it
		return original.header != nil && session.IsRackCopy(e.key(), original.key())
	})
}

func (x *sessionRules) isBlocked(t *session.Table, e entry, owner session.Owner) bool {
	return t.IsBlocked(owner, x.tx.now) && x.enforcingOn(e.key())
}

// isLate reports whether one of a key's tombstones applies to v.
func (x *sessionRules) isLate(t *session.Table, key string, id session.ID, v *valueOwner) bool {
	if v.kind == ownerpath.Anonymous && !v.fragment || !x.enforcingOn(key) {
		return false
	}
	x.tx.work += sessionLookupWork
	if v.kind == ownerpath.Owned {
		return t.HasTombstone(id.WithSlot(key), v.owner, x.tx.now, x.tx.Level())
	}
	late, examined := t.HasAnyTombstone(id.WithSlot(key), x.tx.now, x.tx.Level())
	x.tx.work += waiterWork * int64(examined)
	return late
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
		x.end(t, e, &s, session.Expired)
		x.remove(t, e, ClassExpired, "expired")
		return true
	})
}

// revoke ends one batch of the owner's sessions that r selects. It returns how many it ended and
// how many remain to be ended.
func (x *sessionRules) revoke(t *session.Table, owner session.Owner, r *session.Revocation) (ended, remaining int) {
	if r.Only != nil {
		list := x.dropExpired(t, withoutHidden(x.tx.store, t, t.WithID(owner, *r.Only)))
		x.endAll(t, list, session.Revoked)
		return len(list), 0
	}

	list := t.Oldest(owner, session.MaxBatch+1)
	list = slices.DeleteFunc(list, func(s session.Session) bool { return !r.Selects(s.ID) })
	selected := len(list)
	list = withoutHidden(x.tx.store, t, list)
	hidden := selected - len(list)

	list = x.dropExpired(t, list[:min(len(list), session.MaxBatch)])
	x.endAll(t, list, session.Revoked)

	remaining = t.Count(owner) - hidden
	if r.Except != nil {
		remaining -= len(t.WithID(owner, *r.Except))
	}
	return len(list), remaining
}

// endAll ends the given sessions and deletes their keys.
func (x *sessionRules) endAll(t *session.Table, list []session.Session, cause session.Cause) {
	for i := range list {
		e := x.tx.store.entryOf(t, &list[i])
		x.end(t, e, &list[i], cause)
		x.remove(t, e, ClassGeneric, "del")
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
		t := &s.sessions[i]
		if t.Policy.DB != db {
			continue
		}

		// A flush takes constant time, so the sessions get no tombstones.
		x.save()
		stats := t.Stats(x.tx.now)
		t.Ended[session.Flushed] += stats.Sessions
		if stats.Sessions+stats.Unreadable > 0 || t.State == session.Indexing {
			x.markIncomplete(t)
		}

		t.Reindex()
		if s.dbs[db].keys.len == 0 {
			t.State = session.Ready
		}
	}
}

// swapped applies the tombstones to the keys of two databases that have just been swapped. A
// background scan would leave ended sessions readable in the meantime.
func (x *sessionRules) swapped(a, b int) {
	defer x.reset()
	for i := range x.tx.store.sessions {
		t := &x.tx.store.sessions[i]
		hasTombstones := t.TombstoneBytes() > 0
		if x.tx.Level() >= 2 { // markers apply to no key, and the swap itself has just added one
			hasTombstones = t.Stats(x.tx.now).Tombstones > 0
		}
		if db := t.Policy.DB; db != a && db != b || !hasTombstones || !x.enforcing() {
			continue
		}

		if x.scan(t, x.tx.work+x.tx.Left()); t.State != session.Ready {
			x.tx.Abort(resp.ErrSessionSwap)
		}
	}
}

// policiesChanged must be called after the given policies have been replaced.
func (x *sessionRules) policiesChanged(before session.Policies) {
	s := x.tx.store
	resync := false
	for i := range s.sessions {
		t := &s.sessions[i]
		p, old := t.Policy, before.Find(t.Policy.Name)
		if old == nil || !old.SameKeys(&p.Scope) || !old.SameOwners(&p.Scope) || old.Tombstone < p.Tombstone {
			resync = true
		}

		// Sessions that ended under TOMBSTONE 0, even by a revocation, have left no trace.
		if old != nil && old.Tombstone == 0 && t.Ended != (session.Counts{}).Ended {
			x.markIncomplete(t)
		}
	}

	// A standby has ignored, discarded or failed to derive the tombstones of such a policy, so it
	// needs a full sync. Only keys that have changed are copied again.
	isStandby := s.sys.Primacy.Replicating() && s.sys.Primacy.Peer.Kind == primacy.Holdfast
	if resync && isStandby && x.tx.Level() >= 2 {
		record := *s.sys.Import
		record.Version += ImportVersionGap
		record.ReplicationID = ""
		x.tx.SetImport(&record)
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
	s, found := x.lookup(t, e)
	if !found || x.tx.Level() >= 2 { // the session may have been read by the rules of level 1
		v := x.readOwner(t, e)
		if !found || !x.retain(t, e, &s, &v) {
			s, found = x.admit(t, e, s.Key, &v)
		}
	}
	if t.State == session.Indexing && e.linked {
		t.Keys++
	}
	if found && x.cap(t, e, &s) && !x.tx.store.sys.hides(e.key()) {
		x.tx.notify(ClassGeneric, "expire", t.Policy.DB, e.key())
	}
}
