package store

import (
	"iter"
	"slices"
)

// LoadSystem sets a new store's system state and takes ownership of the maps in sys. To restore a
// store, call LoadSystem first, then LoadDBMeta and LoadRecord in any order. The store must not be
// shared until loading is complete.
func (s *Store) LoadSystem(sys System) {
	s.sys = sys
	s.seeds = newSeeds(sys.HashSeed)
	s.publishSystem()
}

// LoadShared sets the shared records. It must be called after LoadSystem. It fails if a record is
// malformed or the records exceed their limits.
func (s *Store) LoadShared(list iter.Seq2[SharedID, Shared]) error {
	records := (*SharedRecords)(nil).clone()
	var changes []SharedChange
	for id, rec := range list {
		if err := records.put(id, rec); err != nil {
			return err
		}
		changes = append(changes, SharedChange{ID: id})
	}
	records.pruneTombstones()
	if records.overLimit() {
		return ErrSharedFull
	}
	users, err := records.users(initialUsers(), changes)
	if err != nil {
		return err
	}
	s.sys.Shared, s.sys.Users = records, users
	s.publishSystem()
	return nil
}

// LoadDBMeta sets a database's metadata. The index db must be valid.
func (s *Store) LoadDBMeta(db int, meta DBMeta) {
	s.dbs[db].epoch = meta.Epoch
	for shard, op := range meta.Removals[:min(len(meta.Removals), shardCount)] {
		if op != 0 {
			s.dbs[db].keys.setRemoval(shard, op)
		}
	}
}

// LoadRecord adds a key to the store, replacing any key of the same name. The database index rec.DB
// must be valid. The store takes ownership of rec.Value.
func (s *Store) LoadRecord(rec Record) {
	e, keys := s.entryOf(&rec), s.dbs[rec.DB].keys
	if old := keys.find(e.hash, []byte(rec.Key)); old != nil {
		keys.unlink(old)
	}
	s.touch(e, s.sys.Timestamp)
	keys.link(e)
	keys.arm(e, s.sys.Timestamp)
}

// DigestRecord adds a key to the digest as LoadRecord would, but does not store the key. Afterward,
// the store may be used only to compute its Digest.
func (s *Store) DigestRecord(rec Record) {
	keys := s.dbs[rec.DB].keys
	keys.digest += s.entryOf(&rec).digest()
	keys.len++
}

func (s *Store) entryOf(rec *Record) *Entry {
	return &Entry{hash: s.seeds.hash([]byte(rec.Key)), key: rec.Key, state: state{
		value: rec.Value, sum: rec.Value.sum(s.seeds.value), expireTime: rec.ExpireTime, version: rec.Version,
	}}
}

// Unload drops all keys to free memory for the state that Replace will install. Users and the rest
// of the system state remain in effect. Until Replace is called, Unloaded returns true and Update
// must not be called.
//
// The returned function reports whether a frozen view still holds the old keys. The function keeps
// those keys alive, so the caller should not retain it for long.
func (s *Store) Unload() (pinned func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, j := range s.journals {
		j.Lost()
	}
	old, empty := s.dbs, New(len(s.dbs))
	s.dbs, s.total = empty.dbs, empty.total
	s.published.unloaded.Store(true)
	s.updatePressure()
	return func() bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return slices.ContainsFunc(old, func(d database) bool { return len(d.keys.views) > 0 })
	}
}

// Unloaded reports whether the keys have been dropped by Unload. It is lock-free.
func (s *Store) Unloaded() bool { return s.published.unloaded.Load() }

// Unloaded reports whether the store is unloaded, in which case the reader's results are invalid.
func (r *Reader) Unloaded() bool { return r.store.Unloaded() }

// Unloaded reports whether the store was unloaded when it was frozen, in which case the view's
// contents are invalid.
func (f *Frozen) Unloaded() bool { return f.unloaded }
