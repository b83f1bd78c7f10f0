package cluster

import (
	"math/bits"
	"slices"

	"github.com/hashicorp/raft"
)

// quorum determines which nodes form a majority. It is immutable.
type quorum struct {
	sets []voterSet // the configurations that may still apply, oldest first
}

// voterSet is one Raft configuration.
type voterSet struct {
	index   uint64   // log index of the configuration
	ids     []string // voters, sorted
	mask    uint64   // the voters' quorum bits; a voter that has no bit is omitted
	members []Member // voters and nonvoters, sorted
	voters  int
}

// selfBit is this node's bit in quorum masks.
const selfBit = 1

// met reports whether the nodes in acks form a majority in every voter set.
func (q *quorum) met(acks uint64) bool {
	if q == nil || len(q.sets) == 0 {
		return false
	}
	for i := range q.sets {
		if s := &q.sets[i]; bits.OnesCount64(acks&s.mask) <= s.voters/2 {
			return false
		}
	}
	return true
}

func (q *quorum) latest() voterSet {
	if q == nil || len(q.sets) == 0 {
		return voterSet{}
	}
	return q.sets[len(q.sets)-1]
}

// with returns a copy of q that includes s. It drops the configurations at or after s.index, which
// were truncated, and those that precede the newest committed configuration.
func (q *quorum) with(s voterSet, commit uint64) *quorum {
	next := &quorum{}
	if q != nil {
		next.sets = slices.DeleteFunc(slices.Clone(q.sets), func(old voterSet) bool { return old.index >= s.index })
	}
	next.sets = append(next.sets, s)
	for len(next.sets) > 1 && next.sets[1].index <= commit {
		next.sets = next.sets[1:]
	}
	return next
}

// newVoterSet converts a Raft configuration to a voterSet. The mask is set later, when the roster
// adopts the set.
func newVoterSet(index uint64, c *raft.Configuration) voterSet {
	s := voterSet{index: index, members: membersOf(c)}
	for _, m := range s.members {
		if m.Voter {
			s.voters++
			s.ids = append(s.ids, m.ID)
		}
	}
	return s
}

// usedBy reports whether Raft's latest configuration has the same members as s. If not, Raft is
// about to switch to s or has taken a different configuration from a snapshot.
func (s *voterSet) usedBy(r *raft.Raft) bool {
	f := r.GetConfiguration() // does not block
	if f.Error() != nil {
		return false
	}
	c := f.Configuration()
	return s.index > 0 && slices.Equal(membersOf(&c), s.members)
}
