package tracking

import "slices"

// prefixes finds the connections that have a prefix of a key broadcast. The cost of a search grows
// with the number of different lengths of prefixes, not with the number of prefixes.
type prefixes struct {
	members map[string]map[int64]*tracked
	lengths []int       // the different lengths, ascending
	uses    map[int]int // the number of prefixes by length
}

func (p *prefixes) init() {
	p.members, p.uses = map[string]map[int64]*tracked{}, map[int]int{}
}

func (p *prefixes) join(prefix string, c *tracked) {
	m := p.members[prefix]
	if m == nil {
		m = map[int64]*tracked{}
		p.members[prefix] = m
		n := len(prefix)
		p.uses[n]++
		if at, found := slices.BinarySearch(p.lengths, n); !found {
			p.lengths = slices.Insert(p.lengths, at, n)
		}
	}
	m[c.id] = c
}

func (p *prefixes) leave(prefix string, c *tracked) {
	m := p.members[prefix]
	delete(m, c.id)
	if len(m) > 0 {
		return
	}
	delete(p.members, prefix)
	n := len(prefix)
	if p.uses[n]--; p.uses[n] > 0 {
		return
	}
	delete(p.uses, n)
	if at, found := slices.BinarySearch(p.lengths, n); found {
		p.lengths = slices.Delete(p.lengths, at, at+1)
	}
}

// of calls fn for each prefix that key begins with.
func (p *prefixes) of(key string, fn func(prefix string)) {
	for _, n := range p.lengths {
		if n > len(key) {
			return
		}
		if p.members[key[:n]] != nil {
			fn(key[:n])
		}
	}
}
