package store

import (
	"iter"
	"slices"
)

// LoadSystem sets the system state of a new store, and keeps the maps of sys. A restore calls
// it first, then LoadSide and LoadRecord in any order, before it shares the store.
func (s *Store) LoadSystem(sys System) {
	s.sys = sys
	s.seeds = newSeeds(sys.HashSeed)
	s.showSystem()
}

// LoadShared sets the shared records, after LoadSystem. An error says that one is malformed, or that
// they exceed their limits.
func (s *Store) LoadShared(list iter.Seq2[SharedID, Shared]) error {
	records := (*SharedRecords)(nil).copied()
	var changes []SharedChange
	for id, rec := range list {
		if err := records.put(id, rec); err != nil {
			return err
		}
		changes = append(changes, SharedChange{ID: id})
	}
	records.forget()
	if records.full() {
		return ErrSharedFull
	}
	users, err := records.users(firstUsers(), changes)
	if err != nil {
		return err
	}
	s.sys.Shared, s.sys.Users = records, users
	s.showSystem()
	return nil
}

// LoadSide sets the side state of database db, which must be valid.
func (s *Store) LoadSide(db int, side Side) {
	s.dbs[db].epoch = side.Epoch
	for shard, op := range side.Removals[:min(len(side.Removals), shardCount)] {
		if op != 0 {
			s.dbs[db].keys.setRemoval(shard, op)
		}
	}
}

// LoadRecord adds a key to database rec.DB, which must be valid. It replaces a key of the
// same name. The store owns rec.Value afterwards.
func (s *Store) LoadRecord(rec Record) {
	e, keys := s.entryOf(&rec), s.dbs[rec.DB].keys
	if old := keys.find(e.hash, []byte(rec.Key)); old != nil {
		keys.unlink(old)
	}
	s.touch(e, s.sys.Stamp)
	keys.link(e)
	keys.arm(e, s.sys.Stamp)
}

// SumRecord adds a key to the digest as LoadRecord would, without keeping it. Afterwards the store
// may be used only for Digest.
func (s *Store) SumRecord(rec Record) {
	keys := s.dbs[rec.DB].keys
	keys.digest += s.entryOf(&rec).digest()
	keys.len++
}

func (s *Store) entryOf(rec *Record) *Entry {
	return &Entry{hash: s.seeds.hash([]byte(rec.Key)), key: rec.Key, state: state{
		value: rec.Value, sum: rec.Value.sum(s.seeds.value), deadline: rec.Deadline, version: rec.Version,
	}}
}

// Unload drops all keys to make room for the state that Replace will install. Users and the rest of
// the system state stay in force. Until Replace, Unloaded is true and Update must not be called.
//
// The result reports whether a frozen view still holds the old keys. It keeps them in memory itself
// for as long as it is reachable.
func (s *Store) Unload() (pinned func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, j := range s.journals {
		j.Lost()
	}
	old, empty := s.dbs, New(len(s.dbs))
	s.dbs, s.total = empty.dbs, empty.total
	s.published.unloaded.Store(true)
	s.weigh()
	return func() bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return slices.ContainsFunc(old, func(d database) bool { return len(d.keys.parts) > 0 })
	}
}

// Unloaded reports whether the keys are missing because of Unload. It is one atomic load.
func (s *Store) Unloaded() bool { return s.published.unloaded.Load() }

// Unloaded reports whether this reader sees an unloaded store. Its results must then not be shown.
func (r *Reader) Unloaded() bool { return r.store.Unloaded() }

// Unloaded reports whether the view is of an unloaded store. Its contents must then not be shown.
func (f *Frozen) Unloaded() bool { return f.unloaded }
