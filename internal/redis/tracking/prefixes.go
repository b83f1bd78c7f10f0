package tracking

import "slices"

// prefixes indexes broadcast connections by prefix. The cost of a lookup depends on the number of
// distinct prefix lengths, not on the number of prefixes.
type prefixes struct {
	members map[string]map[int64]*tracked
	lengths []int       // distinct prefix lengths, ascending
	uses    map[int]int // number of prefixes of each length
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

// match calls fn for each registered prefix of key.
func (p *prefixes) match(key string, fn func(prefix string)) {
	for _, n := range p.lengths {
		if n > len(key) {
			return
		}
		if p.members[key[:n]] != nil {
			fn(key[:n])
		}
	}
}
