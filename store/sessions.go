package store

import (
	"errors"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store/ownerpath"
	"github.com/holdfast/holdfast/store/session"
)

// PolicyRecord returns the shared record that creates or updates a session policy.
func PolicyRecord(p *session.Policy) SharedChange {
	return SharedChange{ID: SharedID{SharedPolicy, p.Name}, Contents: p.Encode()}
}

// PolicyDeletion returns the shared record that deletes a session policy.
func PolicyDeletion(name string) SharedChange {
	return SharedChange{ID: SharedID{SharedPolicy, name}, Deleted: true}
}

// Policies returns the cluster's session policies. It is lock-free.
func (s *Store) Policies() session.Policies {
	if list := s.published.policies.Load(); list != nil {
		return *list
	}
	return nil
}

// policies returns a copy of list in which the policies affected by changes are reloaded from s.
func (s *SharedRecords) policies(list session.Policies, changes []SharedChange, databases int) (session.Policies, error) {
	for i := range changes {
		id := changes[i].ID
		if id.Kind != SharedPolicy {
			continue
		}
		rec, known := s.byID[id]
		if !known {
			list = list.Without(id.Name)
			continue
		}
		p, err := session.DecodePolicy(id.Name, rec.Contents)
		if err != nil {
			return nil, err
		}
		if p.DB >= databases {
			return nil, errors.New("the session policy's database does not exist")
		}
		if list, err = list.With(p); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// sessionTables holds one table for each policy, in the order of System.Policies.
type sessionTables []session.Table

// find returns the table of the policy that selects the same keys as p, or nil.
func (tables sessionTables) find(p *session.Policy) *session.Table {
	for i := range tables {
		if tables[i].Policy.SameKeys(&p.Scope) {
			return &tables[i]
		}
	}
	return nil
}

// with returns the tables for a changed list of policies.
func (tables sessionTables) with(list session.Policies) (next sessionTables) {
	for _, p := range list {
		var t session.Table
		if old := tables.find(p); old != nil {
			t = *old
			if before := old.Policy.MaxAge; !old.Policy.SameOwners(&p.Scope) {
				t.Reindex()
			} else if p.MaxAge != 0 && (before == 0 || p.MaxAge < before) {
				t.Rescan()
			}
		}
		t.Policy = p
		next = append(next, t)
	}
	return next
}

func (tables sessionTables) size() (size int64) {
	for i := range tables {
		size += tables[i].Size()
	}
	return size
}

func (tables sessionTables) stats(now int64) (list []session.Stats) {
	for i := range tables {
		list = append(list, tables[i].Stats(now))
	}
	return list
}

// clone returns an independent copy of the tables; see session.Table.Clone.
func (tables sessionTables) clone() (copies sessionTables) {
	for i := range tables {
		copies = append(copies, tables[i].Clone())
	}
	return copies
}

// valueOwner is the result of reading a value's owner.
type valueOwner struct {
	kind  ownerpath.Kind
	owner session.Owner // set if kind is Owned
	work  int64
	// doubtful is set if the owner may be only an encoding of the user's name. Such a value is a
	// session, so that nobody evades the rules by choosing an odd name, but counts as unreadable.
	doubtful bool
	// fragment is set for a hash that the write has created. A library that saves only the changed
	// fields recreates an ended session in this way, without its owner.
	fragment bool
}

// reported returns how the value is counted.
func (v *valueOwner) reported() ownerpath.Kind {
	if v.doubtful {
		return ownerpath.Unreadable
	}
	return v.kind
}

// readOwner reads the owner of a value in the given scope. The first path that finds an owner wins,
// and then the first that finds a doubtful one. Otherwise ownerpath.Unowned decides. level is the
// apply level. buf is scratch space and may be nil.
func (s *seeds) readOwner(scope *session.Scope, v Value, level int, buf []byte) valueOwner {
	switch {
	case v.typ == TypeString && v.size == 0: // some libraries create a key empty and then rename it
		return valueOwner{kind: ownerpath.Anonymous}
	case !scope.HasOwner():
		return valueOwner{kind: ownerpath.Owned}
	}

	var result valueOwner
	reads := make([]ownerpath.Result, 0, session.MaxOwnerPaths)
	for _, path := range scope.Owners {
		field, ok := s.ownerField(path, v)
		if !ok {
			continue
		}
		if v.typ == TypeHash {
			result.work += ChangeWork
		}
		read := path.Read(buf, field.Value, maxOwnerWork-result.work, level)
		result.work += read.Work + sessionHashWork*int64(len(read.Owner)+len(read.Doubtful))
		switch {
		case result.work > maxOwnerWork:
			return valueOwner{kind: ownerpath.Unreadable, work: result.work}
		case read.Kind == ownerpath.Owned:
			return valueOwner{kind: ownerpath.Owned, owner: session.OwnerOf(read.Owner), work: result.work}
		case read.Doubtful != nil && !result.doubtful:
			result.kind, result.owner, result.doubtful = ownerpath.Owned, session.OwnerOf(read.Doubtful), true
		}
		reads = append(reads, read)
	}

	if !result.doubtful {
		result.kind = ownerpath.Unowned(reads, level)
	}
	return result
}

// ownerField returns the hash field that a path reads, which is empty if it is missing, or a field
// that holds the whole string. ok is false if the path expects another type.
func (s *seeds) ownerField(path *ownerpath.Path, v Value) (field collection.Field, ok bool) {
	switch name, inHash := path.Field(); {
	case inHash && v.typ == TypeHash:
		hash := collection.HashOf(v.Body().Borrow(), s.value)
		field, _ = hash.Get(name)
		return field, true
	case !inHash && v.typ == TypeString:
		return collection.Field{Value: v.Bytes()}, true
	}
	return field, false
}

// Classify reports whether the value of e would have an owner in the given scope.
func (r *Reader) Classify(scope *session.Scope, e *Entry) ownerpath.Kind {
	v := r.store.seeds.readOwner(scope, e.borrow(), r.Level(), nil)
	r.Spend(v.work)
	return v.reported()
}

// Classify is like Reader.Classify.
func (f *Frozen) Classify(scope *session.Scope, rec *Record) ownerpath.Kind {
	v := f.seeds.readOwner(scope, rec.Value, f.system.Level, nil)
	return v.reported()
}

// SessionStats returns the statistics of all policies, sorted by name.
func (r *Reader) SessionStats() []session.Stats { return r.store.sessions.stats(r.now) }

// PolicyStats returns the statistics of p, which must be one of System.Policies.
func (r *Reader) PolicyStats(p *session.Policy) session.Stats {
	return r.store.sessions.find(p).Stats(r.now)
}

// HasRevocations reports whether a policy for the same keys as p has a revocation or a block that
// is in effect at the given time (ms). It takes the shared lock.
func (s *Store) HasRevocations(p *session.Policy, now int64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.sessions.find(p)
	return t != nil && t.HasRevocations(now)
}

// EachSession calls fn for an owner's oldest live sessions, up to session.MaxBatch of them. p must
// be one of System.Policies. The result is incomplete while p is indexing.
func (r *Reader) EachSession(p *session.Policy, owner []byte, fn func(s *session.Session, e *Entry)) {
	defer r.Select(r.db)
	r.Select(p.DB)
	t := r.store.sessions.find(p)
	list := withoutHidden(r.store, t, t.Oldest(session.OwnerOf(owner), session.MaxBatch))
	r.Spend(sessionLookupWork + sessionHashWork*int64(len(owner)) + sessionRecordWork*int64(len(list)))
	for i := range list {
		if e := r.live(r.store.entryOf(t, &list[i])); e != nil {
			fn(&list[i], e)
		}
	}
}

// SkipsRenewals reports whether any policy has TOUCHAFTER in effect. Writes from an import source,
// a primary cluster or a slot migration are never skipped, because they must reproduce the source.
func (r *Reader) SkipsRenewals() bool {
	sys := &r.store.sys
	staging := r.tx != nil && r.tx.staging
	return sys.Policies.SkipRenewals() && sys.Primacy.Writable() && !staging
}

// RecentlyRenewed returns the entry of key if its policy allows skipping a write that keeps the
// value and sets the given expire time (ms), and nil otherwise. SkipsRenewals must be true. Unlike
// Peek, it neither removes nor reports an expired key, so it behaves alike in View and Update.
func (r *Reader) RecentlyRenewed(key []byte, expireTime int64) *Entry {
	p := r.store.sys.Policies.For(r.db, aliasString(key))
	if p == nil || p.TouchAfter == 0 {
		return nil
	}
	e := r.keys().find(r.store.seeds.hash(key), key)
	if e.header == nil || e.expireTime == 0 || e.anyExpired(r.now) || expireTime < e.expireTime {
		return nil
	}

	// Even a write of the same value has other effects if the scan has yet to index or cap the key,
	// or if a tombstone applies to the value.
	t, id := r.store.sessions.find(p), session.IDOf(key)
	ended, examined := t.HasAnyTombstone(id.WithSlot(e.key()), r.now, r.Level())
	r.SpendTime(sessionLookupWork + sessionHashWork*int64(len(key)) + waiterWork*int64(examined))
	if t.State != session.Ready || ended {
		return nil
	}

	// Only the extension that MAXAGE would grant counts. Otherwise, no renewal would be skipped if
	// the application's TTL exceeds MAXAGE, although none has any effect.
	granted := expireTime
	if s, found := t.Session(session.Key{ID: id, Hash: e.hash}); found {
		granted = p.Cap(s.Since, expireTime)
	}
	if extension := granted - e.expireTime; extension < 0 || extension >= p.Tolerance(expireTime-r.now) {
		return nil
	}
	return r.handle(e)
}

// RevokeSessions ends the oldest sessions that r selects, up to session.MaxBatch of them, and
// deletes their keys. r must name one of System.Policies. The result is incomplete while that
// policy is indexing.
func (tx *Tx) RevokeSessions(r *session.Revocation) session.RevocationResult {
	x := &tx.sessions
	x.settle()
	defer x.reset()

	t := tx.store.sessions.find(tx.store.sys.Policies.Find(r.Policy))
	owner := session.OwnerOf(r.Owner)
	tx.work += 2*sessionLookupWork + sessionHashWork*int64(len(r.Owner))
	if r.Block != nil {
		x.block(t, owner, *r.Block)
	}
	x.extendTombstones(t, owner)
	ended, remaining := x.revoke(t, owner, r)

	// A scan may still find unreadable keys, so only a policy that is ready has counted them all.
	unreadable := t.Stats(tx.now).Unreadable
	loggedOut := remaining == 0 && unreadable == 0 && t.State == session.Ready
	return session.RevocationResult{
		Ended:      int64(ended),
		Remaining:  int64(remaining),
		Unreadable: unreadable,
		Certain:    tx.Level() >= 2 && loggedOut && t.Protects(owner, tx.now),
	}
}

// DiscardsLateWrite reports whether a tombstone would discard a write of a string to a key that
// does not exist. It is always false below apply level 2.
func (tx *Tx) DiscardsLateWrite(key, value []byte) bool {
	name := aliasString(key)
	p := tx.store.sys.Policies.For(tx.db, name)
	if p == nil || tx.Level() < 2 {
		return false
	}

	x := &tx.sessions
	v := tx.store.seeds.readOwner(&p.Scope, StringValue(value), tx.Level(), x.owner[:0])
	tx.work += v.work + sessionHashWork*int64(len(key))
	return x.isLate(tx.store.sessions.find(p), name, session.IDOf(key), &v)
}

// RaiseLevel raises the apply level to at least the given one.
func (tx *Tx) RaiseLevel(level int) {
	before := tx.Level()
	tx.ChangeSystem(func(s *System) { s.Level = max(s.Level, level) })
	if before >= 2 || level < 2 || len(tx.store.sessions) == 0 {
		return
	}

	// Level 2 counts more values as unreadable, so the existing keys must be read again.
	tx.sessions.save()
	for i := range tx.store.sessions {
		tx.store.sessions[i].Rescan()
	}
	tx.MaintainSessions() // a small database is done at once
}

// EnforcePolicies applies the session policies to the keys that the current command has changed,
// which may remove keys or shorten their TTLs. If Left is negative afterward, the command must be
// undone. Without this call, the policies are applied when the command ends, with no work limit.
func (tx *Tx) EnforcePolicies() {
	if len(tx.sessions.pending) > 0 {
		tx.sessions.enforce(true)
	}
}

// BackdateSessions sets the start time (ms) of any sessions that the current command's writes so
// far will begin, and exempts them from MAXPEROWNER. It does nothing if since is 0, and limits it
// to the current time.
func (tx *Tx) BackdateSessions(since int64) {
	if len(tx.sessions.pending) > 0 {
		tx.sessions.since = min(since, tx.now)
	}
}

const (
	// maintenanceWork is the budget of each of the two tasks of MaintainSessions.
	maintenanceWork = 1 << 20
	// tombstoneSlack is how long (ms) expired tombstones accumulate before they are removed.
	tombstoneSlack = 1000
)

// MaintainSessions spends a few milliseconds on removing expired or excess tombstones, and on
// applying new or changed policies to existing keys.
func (tx *Tx) MaintainSessions() {
	x, tables := &tx.sessions, tx.store.sessions
	x.settle()
	defer x.reset()
	for i, until := 0, tx.work+maintenanceWork; i < len(tables); i++ {
		for t := &tables[i]; tx.work < until && (exceedsShare(tx.store, t, x.memoryLimit) || t.HasExpiredTombstone(tx.now)); {
			t.DropTombstone(x.edit(1), tx.now, tx.Level())
		}
	}
	for i, until := 0, tx.work+maintenanceWork; i < len(tables); i++ {
		if mayScan(&tables[i], tx.Used() >= tx.Memory.maxData) {
			x.scan(&tables[i], until)
		}
	}
}

// tombstoneShare is the inverse of the share of maxmemory and memory-limit that tombstones may use.
const tombstoneShare = 10

// exceedsShare reports whether t has too many tombstones. All policies get an equal share, so that
// one application cannot displace another's revocations. memoryLimit is 0 if there is none.
func exceedsShare(s *Store, t *session.Table, memoryLimit int64) bool {
	needed := t.TombstoneBytes() * tombstoneShare * int64(len(s.sessions))
	maxMemory := s.sys.Settings.MaxMemory
	return maxMemory > 0 && needed > maxMemory || memoryLimit > 0 && needed > memoryLimit
}

// mayScan reports whether t has keys to visit. Indexing adds sessions, so it pauses if the dataset
// must not grow.
func mayScan(t *session.Table, full bool) bool {
	return t.State != session.Ready && (t.State != session.Indexing || !full)
}

// MaintenanceDue reports whether Tx.MaintainSessions or Tx.Sweep should run at the given time
// (ms). It takes the shared lock.
func (s *Store) MaintenanceDue(now int64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	budget := s.MemoryBudget()
	full := s.Used() >= budget.forRequest(nil, 0).maxData
	for i := range s.sessions {
		if t := &s.sessions[i]; mayScan(t, full) || exceedsShare(s, t, budget.Limit) || t.HasExpiredTombstone(now-tombstoneSlack) {
			return true
		}
	}
	return s.sys.sweepDue()
}

// SessionView is the state of the session policies in a frozen view. It is immutable, and remains
// valid after the view is released.
type SessionView struct {
	tables sessionTables
	seeds  seeds
	level  int
}

// Sessions returns the state of the session policies as of the freeze.
func (f *Frozen) Sessions() SessionView { return SessionView{f.sessions, f.seeds, f.system.Level} }

// Tables returns one table for each policy, in the order of System.Policies. The caller must not
// modify them.
func (v SessionView) Tables() []session.Table { return v.tables }

// Session returns the session that rec holds under policy p, which must apply to the key. Neither
// has to be part of the view. If the view does not contain the session, its Since is 0.
func (v SessionView) Session(p *session.Policy, rec *Record) (s session.Session, ok bool) {
	name, read := aliasBytes(rec.Key), v.seeds.readOwner(&p.Scope, rec.Value, v.level, nil)
	key := session.Key{ID: session.IDOf(name), Hash: v.seeds.hash(name)}
	if t := v.tables.find(p); t != nil && t.Policy.SameOwners(&p.Scope) && read.kind != ownerpath.Anonymous {
		if s, ok = t.Session(key); ok && (read.kind == ownerpath.Unreadable || read.owner == s.Owner) {
			return s, true
		}
	}
	return session.Session{Key: key, Owner: read.owner}, read.kind == ownerpath.Owned
}

// LoadSessionTables decodes the table of each policy; see session.Table.Decode. It must be called
// after LoadShared.
func (s *Store) LoadSessionTables(take func(n int) ([]byte, error)) error {
	for i := range s.sessions {
		if err := s.sessions[i].Decode(take); err != nil {
			return err
		}
	}
	return nil
}

// LoadTombstones copies the tombstones and totals from a view into a store that is being loaded and
// has no sessions yet. The policies will index any keys that are not passed to LoadSession.
func (s *Store) LoadTombstones(from SessionView) {
	s.sessions = from.tables.clone().with(s.sys.Policies)
	for i := range s.sessions {
		s.sessions[i].Reindex()
	}
}

// LoadSession adds the session of a key that was passed to LoadRecord. p must be one of
// System.Policies.
func (s *Store) LoadSession(p *session.Policy, of *session.Session) {
	s.sessions.find(p).Begin(&s.tx.undo.records, of)
	s.tx.undo.records.Reset()
}
