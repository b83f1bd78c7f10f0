package cluster

import (
	"math/bits"
	"slices"

	"github.com/hashicorp/raft"
)

// quorum says which answers make a majority. It never changes: a new configuration makes a new
// value.
type quorum struct {
	sets []voterSet // the latest configuration last; earlier ones that may still count before it
}

// voterSet is one configuration.
type voterSet struct {
	index   uint64   // of its log entry
	ids     []string // of the voters, in order
	mask    uint64   // of the voters that have a place in masks
	members []Member // voters and others, in order
	voters  int
}

// selfBit is this node's place in masks.
const selfBit = 1

// met reports whether the nodes in acks are a majority of every set.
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

// latest is the newest configuration, empty if there is none.
func (q *quorum) latest() voterSet {
	if q == nil || len(q.sets) == 0 {
		return voterSet{}
	}
	return q.sets[len(q.sets)-1]
}

// with adds a configuration and drops those that it replaces: the ones with a higher index were cut
// off the log, and the ones before the newest committed configuration do not count any more.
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

// newVoterSet converts a configuration. Its mask is set when the roster adopts it.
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

// usedBy reports whether raft's latest configuration has the members of s. If not, raft is about to
// use s, or has another configuration from a snapshot.
func (s *voterSet) usedBy(r *raft.Raft) bool {
	f := r.GetConfiguration() // does not wait
	if f.Error() != nil {
		return false
	}
	c := f.Configuration()
	return s.index > 0 && slices.Equal(membersOf(&c), s.members)
}
