package digestcheck

import (
	"cmp"
	"slices"
)

// digests are those of one node after one entry of the log.
type digests struct {
	index    uint64
	running  uint64 // updated with every change
	computed uint64 // from the contents; it differs from running if memory is damaged
}

// verdict is what the digests of several nodes at one index say.
type verdict struct {
	agree    []string // other nodes with this node's digest, in order
	differ   []string // other nodes with another one, in order
	majority bool     // most voters have this node's digest
	// outvoted: most voters have one digest, and this node has another one. This can only
	// be true of a minority of the voters.
	outvoted bool
}

// judge compares the computed digest of this node, self, with those of the others. self need
// not be a voter.
func judge(self string, own digests, others map[string]digests, voters []string) verdict {
	var v verdict
	votes := map[uint64]int{}
	if slices.Contains(voters, self) {
		votes[own.computed]++
	}
	for id, d := range others {
		if id == self || d.index != own.index {
			continue
		}
		if slices.Contains(voters, id) {
			votes[d.computed]++
		}
		if d.computed == own.computed {
			v.agree = append(v.agree, id)
		} else {
			v.differ = append(v.differ, id)
		}
	}
	slices.Sort(v.agree)
	slices.Sort(v.differ)
	for digest, n := range votes {
		if n > len(voters)/2 {
			v.majority, v.outvoted = digest == own.computed, digest != own.computed
		}
	}
	return v
}

// recent are the digests of one node at its last checkpoints, the newest last.
type recent []digests

// maxRecent is how many checkpoints are remembered of each node. A node that is behind by
// more of them cannot be compared.
const maxRecent = 8

// add adds one. It replaces an earlier one for the same index.
func (r recent) add(d digests) recent {
	r = slices.DeleteFunc(r, func(x digests) bool { return x.index == d.index })
	r = append(r, d)
	slices.SortFunc(r, func(a, b digests) int { return cmp.Compare(a.index, b.index) })
	return r[max(0, len(r)-maxRecent):]
}

// at is the one for an index.
func (r recent) at(index uint64) (digests, bool) {
	i := slices.IndexFunc(r, func(d digests) bool { return d.index == index })
	if i < 0 {
		return digests{}, false
	}
	return r[i], true
}

// latest is the newest one.
func (r recent) latest() (digests, bool) {
	if len(r) == 0 {
		return digests{}, false
	}
	return r[len(r)-1], true
}
