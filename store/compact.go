package store

import (
	"slices"

	"github.com/holdfast/holdfast/internal/sys/slab"
)

const (
	// A keyspace is compacted when that would free at least minReclaimed bytes and 1/reclaimedShare
	// of its slabs. The share bounds the cost per byte freed, because compaction visits every key.
	minReclaimed   = 256 << 10
	reclaimedShare = 32
	// compactStep is the number of buckets that one call to Compact visits, which takes about 100
	// µs.
	compactStep = 256
	// maxSlabData is the most data that a node accepts for its slabs. It leaves a quarter of an
	// arena's capacity for rounding and fragmentation.
	maxSlabData = slab.MaxArena / 4 * 3
)

// Compact performs one step of returning unused memory to the operating system, and reports whether
// there is more to do. It moves keys and values out of partly used slabs and releases empty ones.
// The logical state is unaffected. Compact holds the exclusive lock for less than a millisecond.
func (s *Store) Compact() (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.releaseRetired() {
		return true
	}
	for range s.dbs {
		s.memory.compacting %= len(s.dbs)
		keys := s.dbs[s.memory.compacting].keys
		s.memory.compacting++
		if keys.compact() {
			return true
		}
	}
	return false
}

// compact performs one step of compaction, and reports whether there was anything to do.
func (ks *keyspace) compact() bool {
	switch u := ks.arena.Usage(); {
	case u.Resident > u.Active:
		ks.arena.Trim()
	case ks.pinned():
		return false
	case ks.compaction.running:
		ks.relocate()
	case ks.arena.Reclaimable() >= max(minReclaimed, u.Active/reclaimedShare):
		ks.arena.Drain()
		ks.compaction = compaction{running: true}
	default:
		return false
	}
	return true
}

// pinned reports whether frozen views refer to any slots, which therefore cannot be moved.
func (ks *keyspace) pinned() bool {
	return slices.ContainsFunc(ks.views, func(part *frozenDB) bool { return len(part.saved) > 0 })
}

// compaction is the progress of a pass over a keyspace's entries.
type compaction struct {
	running bool
	cursor  uint64 // as in Scan
}

// relocate moves the next few entries and their values out of the slabs that are being drained.
func (ks *keyspace) relocate() {
	c := &ks.compaction
	var buf [16]entry
	for range compactStep {
		if ks.len == 0 || c.cursor == cursorEnd {
			c.running = false
			return
		}
		var bucket []entry
		bucket, c.cursor = ks.bucketAt(buf[:0], c.cursor)
		for _, e := range bucket {
			if ref := slab.Ref(e.value.ref); e.value.size > 0 && ks.arena.Draining(ref) {
				e.value.ref = uint32(ks.arena.Move(ref))
			}
			if ks.arena.Draining(e.ref) {
				link := ks.linkTo(e)
				*link = ks.arena.Move(e.ref)
				ks.timers.Moved(*link)
			}
		}
	}
}

// retire schedules the release of a keyspace that no database or undo record refers to anymore.
func (s *Store) retire(keys *keyspace) {
	if keys.table != nil && !keys.release() {
		s.retired = append(s.retired, keys)
	}
}

// releaseRetired releases part of one retired keyspace, and reports whether it found one that no
// frozen view is using.
func (s *Store) releaseRetired() bool {
	i := slices.IndexFunc(s.retired, func(keys *keyspace) bool { return len(keys.views) == 0 })
	if i >= 0 && s.retired[i].release() {
		s.retired = slices.Delete(s.retired, i, i+1)
	}
	return i >= 0
}

// release frees part of the keyspace's memory unless a frozen view is using it, and reports whether
// all of the memory has been freed.
func (ks *keyspace) release() (done bool) { return len(ks.views) == 0 && !ks.arena.Release() }

// ReleaseDropped frees the memory of the keys that were dropped by a flush, Replace or Unload. It
// reports whether a frozen view is still using some of them. ReleaseDropped may take a long time,
// but holds the exclusive lock only briefly at a time.
func (s *Store) ReleaseDropped() (pinned bool) {
	for more := true; more; {
		s.mu.Lock()
		more, pinned = s.releaseRetired(), len(s.retired) > 0
		s.mu.Unlock()
	}
	return pinned
}

// Close drops all keys, like Unload, and frees their memory. Keys that a frozen view is using are
// freed when the view is released. Close is idempotent.
func (s *Store) Close() {
	s.closed.Store(true)
	s.Unload()
	s.ReleaseDropped()
}
