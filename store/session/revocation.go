package session

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
)

// From apply level 2, a table keeps two kinds of markers among its tombstones. They use reserved
// IDs, so they are stored, replicated and expired like any tombstone, in the same formats. See
// docs/adr/0082-final-revocations.md.
const (
	// revokedID marks an owner as revoked. The marker is of class revocation, and keeps the owner's
	// ordinary tombstones in effect for as long as it lasts. Tombstones are not indexed by owner,
	// so they cannot be extended when the revocation is executed.
	revokedID = iota
	// gapID marks the table as incomplete. The marker is of class block, and lasts as long as the
	// tombstones that are missing would have.
	gapID
	numMarkerIDs
)

// markerLevel is the apply level from which markers have an effect. A cluster at a lower level may
// receive them from another cluster, and must then ignore them as release 0.1.0 does.
const markerLevel = 2

func (ts Tombstone) isMarker() bool { return ts[0] < numMarkerIDs }

// MarkRevoked extends the tombstones of the owner's ended sessions as if they were revoked at the
// given time (ms), and returns the marker. The policy must have tombstones.
func (t *Table) MarkRevoked(log *Log, owner Owner, now int64) Tombstone {
	return t.put(log, revokedID, owner, revocation, now)
}

// extension returns the marker that keeps an ordinary tombstone in effect, if there is one.
func (t *Table) extension(ts Tombstone, now int64, level int) (marker Tombstone, ok bool) {
	if level < markerLevel || ts.class() != ordinary {
		return marker, false
	}
	marker, ok = t.find(revokedID, ts.owner())
	return marker, ok && now < t.expireTime(marker)
}

// MarkIncomplete records that sessions have ended without tombstones until the given time (ms), and
// returns the marker.
func (t *Table) MarkIncomplete(log *Log, now int64) Tombstone {
	return t.markGap(log, now+t.Policy.Tombstone*1000)
}

func (t *Table) markGap(log *Log, until int64) Tombstone {
	return t.put(log, gapID, Owner{}, block, max(until, t.gapEnd()))
}

// gapEnd returns the time (ms) until which tombstones are missing, or 0 if none are.
func (t *Table) gapEnd() int64 {
	marker, ok := t.find(gapID, Owner{})
	if !ok {
		return 0
	}
	return marker.time()
}

// Protects reports whether no request that is in flight at the given time (ms) can restore one of
// the owner's ended sessions. That takes complete tombstones, or a block that lasts as long as a
// revocation.
func (t *Table) Protects(owner Owner, now int64) bool {
	complete := t.Policy.Tombstone != 0 && t.gapEnd() <= now
	return complete || t.IsBlocked(owner, now+RevocationSeconds*1000-1)
}

// HasRevocations reports whether a revocation or a block is in effect at the given time (ms).
func (t *Table) HasRevocations(now int64) (found bool) {
	oldestInEffect := max(now-t.lifetime(revocation)+1, 0)
	rec, ok := t.byAge.seek(newTombstone(0, Owner{}, revocation, oldestInEffect).byAge())
	if ok && fromAge(rec).class() == revocation {
		return true
	}

	t.byAge.ascend(newTombstone(0, Owner{}, block, now+1).byAge(), func(rec narrow) bool {
		found = !fromAge(rec).isMarker()
		return !found
	})
	return found
}

// WeakenedBy reports whether replacing the policy p by the policies in next would let a revoked
// session return, because the keys would have no policy, no tombstones or fewer owner paths.
func (p *Policy) WeakenedBy(next Policies) bool {
	successor := next.first(func(o *Policy) bool { return o.SameKeys(&p.Scope) })
	if successor == nil || p.Tombstone != 0 && successor.Tombstone == 0 {
		return true
	}
	kept := successor.Paths()
	return slices.ContainsFunc(p.Paths(), func(path string) bool { return !slices.Contains(kept, path) })
}

// RevocationDigests returns a short hash for each policy. Two clusters enforce each other's
// revocations if their policies have the same names and the same hashes.
func (list Policies) RevocationDigests() (digests []string) {
	for _, p := range list {
		relevant := Policy{Scope: p.Scope, Tombstone: p.Tombstone}
		sum := sha256.Sum256([]byte(relevant.Encode()))
		digests = append(digests, hex.EncodeToString(sum[:wordSize]))
	}
	return digests
}
