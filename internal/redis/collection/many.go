package collection

import (
	"slices"
	"sort"
)

// Batched changes are cheaper than individual ones: they are sorted, so each block is copied only
// once.

// batchThreshold is the number of changes up to which applying them individually is faster.
const few = 16

// AddAll adds copies of names and returns the number of new members.
func (s *Set) AddAll(names [][]byte) (added int) {
	before := s.Len()
	if len(names) > few {
		s.t.mergeAll(names, false)
		return s.Len() - before
	}
	for _, name := range names {
		s.Add(name)
	}
	return s.Len() - before
}

// DeleteAll removes members and returns how many existed.
func (s *Set) DeleteAll(names [][]byte) (deleted int) {
	before := s.Len()
	if len(names) > few {
		s.t.mergeAll(names, true)
		return before - s.Len()
	}
	for _, name := range names {
		s.Delete(name)
	}
	return before - s.Len()
}

// mergeAll adds set members, or removes them if remove is set.
func (t *tree) mergeAll(names [][]byte, gone bool) {
	l := loader{t: t, elems: make([]loose, 0, len(names))}
	for _, name := range names {
		l.keep(name, gone)
	}
	l.merge()
}

// SetAll sets fields from alternating names and values, and returns the number of new fields.
func (h *Hash) SetAll(pairs [][]byte) (added int) {
	before := h.Len()
	if len(pairs) <= 2*few {
		for pair := range slices.Chunk(pairs, 2) {
			h.Set(Field{Name: pair[0], Value: pair[1]})
		}
		return h.Len() - before
	}
	l := loader{t: &h.t}
	for pair := range slices.Chunk(pairs, 2) {
		l.addField(&Field{Name: pair[0], Value: pair[1]})
	}
	l.merge()
	return h.Len() - before
}

// DeleteAll removes fields and returns how many existed.
func (h *Hash) DeleteAll(names [][]byte) (deleted int) {
	before := h.Len()
	if len(names) <= few {
		for _, name := range names {
			h.Delete(name)
		}
		return before - h.Len()
	}
	l := loader{t: &h.t}
	for _, name := range names {
		l.addField(&Field{Name: name})
		l.elems[len(l.elems)-1].gone = true
	}
	l.merge()
	return before - h.Len()
}

// SetAll sets the scores of members in order, skipping those for which permits returns false.
// permits receives the member's current score if it is found. SetAll returns the number of members
// added and the number of score changes.
func (z *SortedSet) SetAll(members []Member, permits func(score, old float64, found bool) bool) (added, changed int) {
	set := func(m *Member, old float64, found bool) bool {
		switch {
		case !permits(m.Score, old, found) || found && m.Score == old:
			return false
		case found:
			changed++
		default:
			added++
		}
		return true
	}
	if len(members) <= few {
		for i := range members {
			if old, found := z.Score(members[i].Name); set(&members[i], old, found) {
				z.Set(members[i])
			}
		}
		return added, changed
	}
	l := loader{t: &z.names, elems: make([]loose, 0, len(members))}
	for i := range members {
		l.addMember(&members[i])
	}
	z.replace(&l, func(elem []byte, given []loose) []byte {
		for i := range given {
			old, m := Member{}, memberOf(given[i].text)
			if elem != nil {
				old = memberOf(elem)
			}
			if set(&m, old.Score, elem != nil) {
				elem = given[i].text
			}
		}
		return elem
	})
	return added, changed
}

// DeleteAll removes members and returns how many existed.
func (z *SortedSet) DeleteAll(names [][]byte) (deleted int) {
	before := z.Len()
	if len(names) <= few {
		for _, name := range names {
			z.Delete(name)
		}
		return before - z.Len()
	}
	l := loader{t: &z.names, elems: make([]loose, 0, len(names))}
	for _, name := range names {
		l.addMember(&Member{Name: name})
	}
	z.replace(&l, func([]byte, []loose) []byte { return nil })
	return before - z.Len()
}

// replace updates or removes the members named in l. For each name, next receives the current
// element (or nil) and all of l's elements with that name, and returns the new element, or nil to
// remove the member.
func (z *SortedSet) replace(l *loader, next func(elem []byte, given []loose) []byte) {
	if z.t.top.node == nil {
		z.reindex(0, z.Len(), false)
	}
	l.sort()
	names, scores := loader{t: &z.names}, loader{t: &z.t}
	for from, to := 0, 0; to < len(l.elems); from = to {
		for to++; l.repeats(to); {
			to++
		}
		given := l.elems[from:to]
		_, old := z.names.search(given[0].place, given[0].text[scoreSize:])
		elem := next(old, given)
		if string(elem) == string(old) { // elements are never empty
			continue
		}
		if old != nil {
			scores.keep(old, true)
		}
		if elem != nil {
			scores.keep(elem, false)
			names.keep(elem, false)
		} else {
			names.keep(old, true)
		}
	}
	names.merge()
	scores.merge()
	if z.t.top.node == nil {
		z.names.top, z.names.owner = subtree{}, nil
	}
}

// merge applies the pending inserts, replacements and deletions to the tree. If a name occurs more
// than once, the last occurrence wins.
func (l *loader) merge() {
	if len(l.elems) == 0 {
		return
	}
	l.sort()
	last := l.elems[:0]
	for i := range l.elems {
		if !l.repeats(i + 1) {
			last = append(last, l.elems[i])
		}
	}
	if l.t.top.alone() {
		l.t.raise()
	}
	l.t.merge(&l.t.top, last)
	l.t.settleTop()
}

// merge applies sorted, distinct elements to a subtree. The result may be empty, underfull or
// overfull.
func (t *tree) merge(s *subtree, elems []loose) {
	if s.node == nil {
		t.mergeBlock(s, elems)
		return
	}
	n := t.writable(s)
	for len(elems) > 0 { // go backward, because a change shifts the later children
		last := &elems[len(elems)-1]
		i := t.kidOf(n, last.place, t.kind.name(last.text))
		from := 0
		if i > 0 {
			from = sort.Search(len(elems), func(j int) bool {
				return !t.beginsBehind(&n.kids[i], elems[j].place, t.kind.name(elems[j].text))
			})
		}
		changed := t.mergeKid(n.kids[i], elems[from:])
		n.kids, elems = slices.Replace(n.kids, i, i+1, changed...), elems[:from]
		t.settle(n, i, i+len(changed))
	}
	s.count()
}

// mergeChild merges elements into a subtree and returns the non-empty subtrees that replace it. A
// block that holds a single large element is not copied: the elements before and after it get their
// own blocks.
func (t *tree) mergeKid(kid subtree, elems []loose) []subtree {
	parts := []subtree{kid}
	if kid.alone() {
		large, _ := first(kid.block)
		at, found := slices.BinarySearchFunc(elems, large, func(e loose, large []byte) int {
			return -t.compare(large, e.place, t.kind.name(e.text))
		})
		parts = make([]subtree, 3)
		if !found {
			parts[1] = kid
		}
		t.mergeBlock(&parts[0], elems[:at])
		t.mergeBlock(&parts[2], elems[at:])
	} else {
		t.merge(&parts[0], elems)
	}
	return slices.DeleteFunc(parts, func(s subtree) bool { return s.n == 0 })
}

func (t *tree) mergeBlock(s *subtree, elems []loose) {
	size := len(s.block)
	for i := range elems {
		if !elems[i].gone {
			size += (&element{elems[i].text}).packedSize()
		}
	}
	block := newBlock(size, 0)[:0]
	n, rest := s.n, s.block
	for i := range elems {
		before, behind, found := t.cut(rest, &elems[i])
		block, rest = append(block, before...), behind
		if found {
			n--
		}
		if !elems[i].gone {
			e, at := element{elems[i].text}, len(block)
			block = block[:at+e.packedSize()]
			e.pack(block[at:])
			n++
		}
	}
	block = append(block, rest...)
	s.summary, s.block, s.own = summary{n: n, bytes: len(block)}, block, true
}

// splitAround returns the elements of a block before and after e. found reports whether an element
// with e's name lies between them.
func (t *tree) cut(block []byte, e *loose) (before, behind []byte, found bool) {
	name := t.kind.name(e.text)
	for rest := block; len(rest) > 0; {
		elem, next := first(rest)
		if c := t.compare(elem, e.place, name); c >= 0 {
			before, behind = block[:len(block)-len(rest)], rest
			if c == 0 {
				behind = next
			}
			return before, behind, c == 0
		}
		rest = next
	}
	return block, nil, false
}
