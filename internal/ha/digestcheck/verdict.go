package digestcheck

import (
	"cmp"
	"slices"
)

type digests struct {
	index    uint64
	running  uint64 // maintained incrementally on every change
	computed uint64 // recomputed from the data; differs if memory is corrupt
}

// verdict is the result of comparing several nodes' digests at one index.
type verdict struct {
	agree    []string // peers with the same digest, sorted
	differ   []string // peers with a different digest, sorted
	majority bool     // a majority of voters have the same digest as this node
	// outvoted is set if a majority of voters agree on a different digest. Only a minority of
	// voters can be outvoted.
	outvoted bool
}

// judge compares this node's computed digest with those of its peers. This node need not be a
// voter.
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

// recent holds one node's digests at its last checkpoints, oldest first.
type recent []digests

// maxRecent is the number of checkpoints stored per node. If a node lags further behind than that,
// its digests cannot be compared.
const maxRecent = 8

// add inserts d, replacing any entry with the same index.
func (r recent) add(d digests) recent {
	r = slices.DeleteFunc(r, func(x digests) bool { return x.index == d.index })
	r = append(r, d)
	slices.SortFunc(r, func(a, b digests) int { return cmp.Compare(a.index, b.index) })
	return r[max(0, len(r)-maxRecent):]
}

func (r recent) at(index uint64) (digests, bool) {
	i := slices.IndexFunc(r, func(d digests) bool { return d.index == index })
	if i < 0 {
		return digests{}, false
	}
	return r[i], true
}

func (r recent) latest() (digests, bool) {
	if len(r) == 0 {
		return digests{}, false
	}
	return r[len(r)-1], true
}
