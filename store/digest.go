package store

// The digest is a multiset hash: the sum, modulo 2^64, of one hash per key. It can therefore be
// updated incrementally and does not depend on the order of changes.

func (e *header) digest() uint64 {
	return mixAll(e.hash, e.sum, uint64(e.value.typ()), uint64(e.expireTime), e.version)
}

// removalDigest returns the hash of a shard's last removal, or 0 if there was none.
func removalDigest(shard int, op uint64) uint64 {
	if op == 0 {
		return 0
	}
	return mixAll(uint64(shard), op)
}

func (d *database) digest(db int) uint64 {
	return mixAll(uint64(db), d.epoch, d.keys.digest, d.keys.removals.digest, uint64(d.keys.len))
}

// Digest returns a hash of the replicated state, which excludes access times. Replicas with equal
// state have equal digests. It takes the shared lock, and its cost does not depend on the number of
// keys.
func (s *Store) Digest() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.digestLocked()
}

func (s *Store) digestLocked() uint64 {
	sum := s.sys.digest(s.seeds.value) + s.waiters.digest
	for i := range s.dbs {
		sum += s.dbs[i].digest(i)
	}
	for i := range s.sessions {
		sum += s.sessions[i].Digest()
	}
	return sum
}

// recomputeStep is the number of keys that Recompute reads between calls to its callback.
const recomputeStep = 64

// Recompute computes the view's digest from scratch. The result differs from Digest if memory is
// corrupt or the incremental sums are wrong. Recompute calls check periodically and stops if check
// returns an error. Both Recompute and Each consume the view, so only one of them can be used.
func (f *Frozen) Recompute(check func() error) (uint64, error) {
	system := f.system
	if system.Shared != nil {
		shared := *system.Shared
		shared.digest = shared.recompute()
		system.Shared = &shared
	}
	if system.Scripts != nil {
		system.Scripts = system.Scripts.recomputed()
	}
	sum := system.digest(f.seeds.value)
	for _, w := range f.waiters {
		sum += w.hash()
	}
	for i := range f.sessions {
		sum += f.sessions[i].Recompute()
	}
	done := 0
	for db, part := range f.dbs {
		var keys, removals uint64
		count := 0
		err := f.Each(db, func(rec Record) error {
			keys += f.seeds.digest(&rec)
			count++
			if done++; done%recomputeStep == 0 {
				return check()
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
		for shard, op := range part.removals {
			removals += removalDigest(shard, op)
		}
		sum += mixAll(uint64(db), part.epoch, keys, removals, uint64(count))
	}
	return sum, nil
}

// digest computes a record's hash from scratch. The result equals header.digest unless memory is
// corrupt.
func (s *seeds) digest(rec *Record) uint64 {
	return mixAll(s.hash([]byte(rec.Key)), rec.Value.recomputedSum(s.value), uint64(rec.Value.typ), uint64(rec.ExpireTime), rec.Version)
}
