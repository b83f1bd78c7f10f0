package store

import (
	"encoding/binary"
	"iter"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/store/ownerpath"
	"github.com/holdfast/holdfast/store/session"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Session records carry the part of the session tables that a migration's target or a standby
// cannot derive from the keys. Each starts with its kind and a name.
const (
	sessionRecord   = 's' // key name, owner, start time
	tombstoneRecord = 't' // policy name, session.Tombstone
)

func appendRecord(dst []byte, kind byte, name string, words ...uint64) []byte {
	dst = codec.AppendBytes(append(dst, kind), name)
	for _, w := range words {
		dst = binary.LittleEndian.AppendUint64(dst, w)
	}
	return dst
}

func appendTombstoneRecord(dst []byte, policy string, ts session.Tombstone) []byte {
	return appendRecord(dst, tombstoneRecord, policy, ts[:]...)
}

// AppendSessionRecords appends the records for the current session and tombstones of a key in
// database 0. It takes the shared lock.
func AppendSessionRecords(dst []byte, s *Store, key string) []byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.sys.Policies.For(0, key)
	if p == nil {
		return dst
	}
	t, id := s.sessions.find(p), session.IDOf(aliasBytes(key))
	if found, ok := t.Session(session.Key{ID: id, Hash: s.seeds.hash(aliasBytes(key))}); ok {
		dst = appendRecord(dst, sessionRecord, key, found.Owner[0], found.Owner[1], uint64(found.Since))
	}
	for ts := range t.TombstonesOf(id.WithSlot(key)) {
		dst = appendTombstoneRecord(dst, p.Name, ts)
	}
	return dst
}

// TombstoneRecords yields a record for each block, and for each tombstone in the given slots.
func (v SessionView) TombstoneRecords(slots slotmap.Set) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := range v.tables {
			for ts := range v.tables[i].TombstonesIn(slots) {
				if !yield(appendTombstoneRecord(nil, v.tables[i].Policy.Name, ts)) {
					return
				}
			}
		}
	}
}

// LiftingRecords yields, for each block in a sequence of TombstoneRecords, the record that lifts
// it. Blocks of the same policy and owner yield equal records. It stops at a malformed record.
func LiftingRecords(records []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		r := codec.Reader{Rest: records}
		for len(r.Rest) > 0 {
			kind, policy, ts := r.Byte(), r.Bytes(), session.Tombstone{r.Fixed64(), r.Fixed64()}
			if r.Bad || kind != tombstoneRecord {
				return
			}
			if ts.IsBlock() && !yield(string(appendTombstoneRecord(nil, string(policy), ts.Lifted()))) {
				return
			}
		}
	}
}

// StageSessions applies session records. It ignores those of policies that the cluster lacks.
func (tx *Tx) StageSessions(records []byte) error {
	if tx.journaling && len(records) > 0 {
		tx.changes = append(tx.changes, Change{Kind: SessionRecords, Text: string(records)})
	}
	x := &tx.sessions
	defer x.reset()
	s, r := x.tx.store, codec.Reader{Rest: records}
	for len(r.Rest) > 0 && x.tx.Left() >= 0 {
		kind, name, words := r.Byte(), r.Bytes(), [2]uint64{r.Fixed64(), r.Fixed64()}
		switch x.tx.work += sessionLookupWork; kind {
		case sessionRecord:
			x.stageSession(s.dbs[0].keys.find(s.seeds.hash(name), name), words, int64(r.Fixed64()))
		case tombstoneRecord:
			if p := s.sys.Policies.Find(aliasString(name)); p != nil {
				t := s.sessions.find(p)
				t.MergeTombstone(x.edit(1), words, tx.Level())
				x.trim(t)
			}
		default:
			r.Fail()
		}
	}
	if r.Bad {
		return resp.ErrSyntax
	}
	return nil
}

// stageSession replaces the session of a staged key. A record may be newer than the key's value, in
// which case another record follows the next write.
func (x *sessionRules) stageSession(e entry, owner session.Owner, since int64) {
	if e.header == nil || x.tx.store.sys.holds(e.key()) {
		return
	}
	t := x.tableFor(e)
	if t == nil {
		return
	}
	s, found := x.lookup(t, e)
	if !found || s.Owner != owner {
		if v := x.readOwner(t, e); v.kind != ownerpath.Unreadable && (v.kind != ownerpath.Owned || v.owner != owner) {
			return
		}
	}
	if found {
		t.Remove(x.edit(1), &s)
	}
	if x.tx.Level() < 2 { // from level 2, a key that has a session can also count as unreadable
		x.setUnreadable(t, s.Key, false)
	}
	s = x.begin(t, s.Key, owner, max(min(since, x.tx.now), 0))
	x.cap(t, e, &s)
}
