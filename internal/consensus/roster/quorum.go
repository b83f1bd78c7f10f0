package roster

import (
	"math/bits"
	"slices"

	"github.com/hashicorp/raft"
)

// Quorum determines which nodes form a majority. It is immutable.
type Quorum struct {
	sets []Configuration // the configurations that may still apply, oldest first
}

// Configuration is one Raft configuration. Its slices must not be modified.
type Configuration struct {
	Index   uint64   // log index of the configuration
	Members []Member // voters and nonvoters, sorted
	Voters  []string // sorted
	mask    uint64   // the voters' quorum bits; a voter that has no bit is omitted
}

// SelfBit is this node's bit in quorum masks.
const SelfBit = 1

// Met reports whether the nodes in acks form a majority in every configuration. A nil quorum is
// never met.
func (q *Quorum) Met(acks uint64) bool {
	if q == nil || len(q.sets) == 0 {
		return false
	}
	for i := range q.sets {
		if s := &q.sets[i]; bits.OnesCount64(acks&s.mask) <= len(s.Voters)/2 {
			return false
		}
	}
	return true
}

func (q *Quorum) latest() Configuration {
	if q == nil || len(q.sets) == 0 {
		return Configuration{}
	}
	return q.sets[len(q.sets)-1]
}

// with returns a copy of q that includes s. It drops the configurations at or after s.Index, which
// were truncated, and those that precede the newest committed configuration.
func (q *Quorum) with(s Configuration, commit uint64) *Quorum {
	next := &Quorum{}
	if q != nil {
		next.sets = slices.DeleteFunc(slices.Clone(q.sets), func(old Configuration) bool { return old.Index >= s.Index })
	}
	next.sets = append(next.sets, s)
	for len(next.sets) > 1 && next.sets[1].Index <= commit {
		next.sets = next.sets[1:]
	}
	return next
}

// newConfiguration converts a Raft configuration to a Configuration. The mask is set later, when
// the roster adopts the configuration.
func newConfiguration(index uint64, c *raft.Configuration) Configuration {
	s := Configuration{Index: index, Members: membersOf(c)}
	for _, m := range s.Members {
		if m.Voter {
			s.Voters = append(s.Voters, m.ID)
		}
	}
	return s
}

// UsedBy reports whether Raft's latest configuration has the same members as s. If not, Raft is
// about to switch to s or has taken a different configuration from a snapshot.
func (s *Configuration) UsedBy(r *raft.Raft) bool {
	f := r.GetConfiguration() // does not block
	if f.Error() != nil {
		return false
	}
	c := f.Configuration()
	return s.Index > 0 && slices.Equal(membersOf(&c), s.Members)
}

// Configurations returns the configurations that may still apply, oldest first. The slice must not
// be modified.
func (q *Quorum) Configurations() []Configuration { return q.sets }
