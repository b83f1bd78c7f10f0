package session

import (
	"iter"
	"math/bits"

	"github.com/holdfast/holdfast/store/slotmap"
)

// RevocationSeconds is the minimum lifetime of a revoked session's tombstone.
const RevocationSeconds = 24 * 60 * 60

// A class determines how long a tombstone lasts. When memory is short, lower classes are dropped
// first.
type class uint64

const (
	ordinary   class = iota // a session has ended
	revocation              // a session was revoked
	block                   // an owner is blocked
	numClasses
)

// TombstoneID is an ID whose low bits are replaced by the key's hash slot, so that tombstones can
// migrate with their slot.
type TombstoneID uint64

// WithSlot returns the TombstoneID of the key whose ID is id.
func (id ID) WithSlot(key string) TombstoneID {
	return TombstoneID(id)&^(slotmap.Count-1) | TombstoneID(slotmap.SlotOf(key))
}

// A Tombstone is stored as an ID and a mark. The ID is a TombstoneID, or for a block the second
// half of the owner. The mark holds, from the top, the first bits of the owner, the class, and a
// time in ms: when the session ended, or when the block ends. A few bits of the owner suffice,
// because they only distinguish the users of one browser.
type Tombstone narrow

const (
	ownerBits = 18
	classBits = 2
	timeBits  = 44 // until the year 2527
	maxTime   = 1<<timeBits - 1
)

func newTombstone(id uint64, owner Owner, c class, time int64) Tombstone {
	return Tombstone{id, owner[0]>>(64-ownerBits)<<(64-ownerBits) | uint64(c)<<timeBits | uint64(min(time, maxTime))}
}

func (ts Tombstone) class() class { return class(ts[1] >> timeBits & (1<<classBits - 1)) }

func (ts Tombstone) time() int64 { return int64(ts[1] & maxTime) }

// owner returns an Owner whose first bits, the only ones that a tombstone holds, are those of ts.
func (ts Tombstone) owner() Owner { return Owner{ts[1]} }

// IsBlock reports whether ts blocks an owner.
func (ts Tombstone) IsBlock() bool { return ts.class() == block && !ts.isMarker() }

// Lifted returns the tombstone that lifts the block ts when it is merged into another table.
func (ts Tombstone) Lifted() Tombstone { return newTombstone(ts[0], ts.owner(), block, 0) }

func (ts Tombstone) sameOwner(o Tombstone) bool { return (ts[1]^o[1])>>(64-ownerBits) == 0 }

// byAge returns the form that sorts by class and time.
func (ts Tombstone) byAge() narrow { return narrow{bits.RotateLeft64(ts[1], ownerBits), ts[0]} }

func fromAge(rec narrow) Tombstone { return Tombstone{rec[1], bits.RotateLeft64(rec[0], -ownerBits)} }

// lifetime returns how long (ms) a tombstone outlasts its time. It uses the policy's current
// setting, so that TOMBSTONE 0 ends a lockout at once.
func (t *Table) lifetime(c class) int64 {
	seconds := t.Policy.Tombstone
	switch {
	case c == block:
		seconds = 0
	case c == revocation && seconds != 0:
		seconds = max(seconds, RevocationSeconds)
	}
	return seconds * 1000
}

func (t *Table) expireTime(ts Tombstone) int64 { return ts.time() + t.lifetime(ts.class()) }

func (t *Table) inEffect(ts Tombstone, now int64, level int) bool {
	if now < t.expireTime(ts) {
		return true
	}
	_, extended := t.extension(ts, now, level)
	return extended
}

// find returns the tombstone with the given ID and owner.
func (t *Table) find(id uint64, owner Owner) (ts Tombstone, ok bool) {
	from := newTombstone(id, owner, 0, 0)
	rec, ok := t.tombstones.seek(narrow(from))
	return Tombstone(rec), ok && rec[0] == id && from.sameOwner(Tombstone(rec))
}

// put adds a tombstone. It replaces the one with the same ID and owner, unless that would shorten a
// revocation. It returns the tombstone that the table then holds.
func (t *Table) put(log *Log, id uint64, owner Owner, c class, time int64) Tombstone {
	ts := newTombstone(id, owner, c, time)
	if old, ok := t.find(id, owner); ok {
		if old.class() == revocation && t.expireTime(old) > t.expireTime(ts) {
			return old
		}
		t.drop(log, old)
	}

	t.tombstones.add(&log.narrow, narrow(ts))
	t.byAge.add(&log.narrow, ts.byAge())
	return ts
}

func (t *Table) drop(log *Log, ts Tombstone) {
	t.tombstones.delete(&log.narrow, narrow(ts))
	t.byAge.delete(&log.narrow, ts.byAge())
}

// AddTombstone adds a tombstone for a key and an owner at the given time (ms) and returns it. ok is
// false if the policy disables tombstones.
func (t *Table) AddTombstone(log *Log, id TombstoneID, owner Owner, cause Cause, now int64) (ts Tombstone, ok bool) {
	if t.Policy.Tombstone == 0 {
		return ts, false
	}
	c := ordinary
	if cause == Revoked {
		c = revocation
	}
	return t.put(log, uint64(id), owner, c, now), true
}

// IsRevoked reports whether the key and the owner have a revocation's tombstone that is in effect
// at the given time (ms).
func (t *Table) IsRevoked(id TombstoneID, owner Owner, now int64) bool {
	ts, ok := t.find(uint64(id), owner)
	return ok && ts.class() == revocation && now < t.expireTime(ts)
}

// HasTombstone reports whether a tombstone for the key and the owner is in effect at the given time
// (ms) and apply level.
func (t *Table) HasTombstone(id TombstoneID, owner Owner, now int64, level int) bool {
	ts, ok := t.find(uint64(id), owner)
	return ok && t.inEffect(ts, now, level)
}

// HasAnyTombstone is like HasTombstone for any owner. examined is the number of tombstones read.
func (t *Table) HasAnyTombstone(id TombstoneID, now int64, level int) (found bool, examined int) {
	for ts := range t.TombstonesOf(id) {
		examined++
		if t.inEffect(ts, now, level) {
			return true, examined
		}
	}
	return false, examined
}

// TombstonesOf yields the tombstones of a key, including expired ones.
func (t *Table) TombstonesOf(id TombstoneID) iter.Seq[Tombstone] {
	return func(yield func(Tombstone) bool) {
		t.tombstones.ascend(narrow{uint64(id)}, func(rec narrow) bool { return rec[0] == uint64(id) && yield(Tombstone(rec)) })
	}
}

// TombstonesIn yields all blocks and markers, and the tombstones of the keys in the given slots.
func (t *Table) TombstonesIn(slots slotmap.Set) iter.Seq[Tombstone] {
	return func(yield func(Tombstone) bool) {
		t.tombstones.ascend(narrow{}, func(rec narrow) bool {
			ts := Tombstone(rec)
			selected := ts.class() == block || ts.isMarker() || slots.Contains(int(rec[0]%slotmap.Count))
			return !selected || yield(ts)
		})
	}
}

// MergeTombstone adds a tombstone or block from another cluster, unless the table has one for the
// same key and owner that lasts at least as long. From apply level 2, the result of Lifted removes
// the block.
func (t *Table) MergeTombstone(log *Log, ts Tombstone, level int) {
	old, ok := t.find(ts[0], ts.owner())
	switch {
	case level >= markerLevel && ts == ts.Lifted():
		if ok {
			t.drop(log, old)
		}
	case !ok || t.expireTime(old) < t.expireTime(ts):
		t.put(log, ts[0], ts.owner(), min(ts.class(), block), ts.time())
	}
}

// Block blocks an owner until the given time (ms), replacing any earlier block, and returns the
// block.
func (t *Table) Block(log *Log, owner Owner, until int64) Tombstone {
	return t.put(log, owner[1], owner, block, until)
}

// IsBlocked reports whether an owner is blocked at the given time (ms).
func (t *Table) IsBlocked(owner Owner, now int64) bool {
	_, anyBlocks := t.byAge.seek(newTombstone(0, Owner{}, block, 0).byAge()) // usually in the CPU cache
	if !anyBlocks {
		return false
	}
	ts, ok := t.find(owner[1], owner)
	return ok && now < t.expireTime(ts)
}

// expired returns a tombstone that has expired by the given time (ms).
func (t *Table) expired(now int64) (Tombstone, bool) {
	for c := range numClasses {
		if rec, ok := t.byAge.seek(newTombstone(0, Owner{}, c, 0).byAge()); ok && t.expireTime(fromAge(rec)) <= now {
			return fromAge(rec), true
		}
	}
	return Tombstone{}, false
}

// HasExpiredTombstone reports whether a tombstone has expired by the given time (ms).
func (t *Table) HasExpiredTombstone(now int64) bool {
	_, ok := t.expired(now)
	return ok
}

// DropTombstone removes one tombstone, which must exist. If none has expired by the given time
// (ms), it removes the oldest of the lowest class and counts it as dropped.
//
// At apply level 2, it may add a tombstone in return: a revocation's tombstone for an ordinary one
// whose owner has been revoked, or the marker of a gap. Repeated calls still empty the table.
func (t *Table) DropTombstone(log *Log, now int64, level int) {
	ts, expired := t.expired(now)
	if !expired {
		ts = t.nextToEvict(level)
	}
	t.drop(log, ts)

	// When memory is short, only the sessions that had ended before the revocation are promoted.
	// Otherwise, a blocked user could displace other revocations by logging in again and again.
	marker, extended := t.extension(ts, now, level)
	if extended && (expired || ts.time() <= marker.time()) {
		t.put(log, ts[0], ts.owner(), revocation, marker.time())
		return
	}
	if expired {
		return
	}

	t.Dropped++
	if level >= markerLevel && ts[0] != gapID {
		t.markGap(log, t.expireTime(ts))
	}
}

// nextToEvict returns the oldest tombstone of the lowest class. The marker of a gap comes last.
func (t *Table) nextToEvict(level int) (ts Tombstone) {
	t.byAge.ascend(narrow{}, func(rec narrow) bool {
		ts = fromAge(rec)
		return level >= markerLevel && ts[0] == gapID
	})
	return ts
}

// TombstoneBytes returns the part of Size that tombstones and blocks use.
func (t *Table) TombstoneBytes() int64 { return 2 * narrowBytes * int64(t.tombstones.len()) }
