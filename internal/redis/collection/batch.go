package collection

import (
	"slices"
	"sort"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// Applying changes as a batch is cheaper than applying them individually, because the batch is
// sorted first and each block is then copied only once.

// batchThreshold is the largest batch size for which it is always faster to apply the changes one
// at a time.
const batchThreshold = 16

// few reports whether n changes should be applied one at a time. That is also the case for a larger
// batch if its changes can be made in place and most of them fall into different blocks.
func (t *tree) few(n int) bool {
	return n <= batchThreshold || t.edit.source != nil && n <= min(t.root.n/maxElements, maxPatches)
}

// AddAll adds copies of the given members and returns how many were new.
func (s *Set) AddAll(names [][]byte) (added int) {
	before := s.Len()
	if !s.t.few(len(names)) {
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
	if !s.t.few(len(names)) {
		s.t.mergeAll(names, true)
		return before - s.Len()
	}
	for _, name := range names {
		s.Delete(name)
	}
	return before - s.Len()
}

// mergeAll adds the given members to a set, or removes them if remove is true.
func (t *tree) mergeAll(names [][]byte, remove bool) {
	l := loader{t: t, elems: make([]pending, 0, len(names))}
	op := effects.SAdd
	if remove {
		op = effects.SRem
	}
	for _, name := range names {
		t.record(op, name)
		l.addRef(name, remove)
	}
	l.merge()
}

// SetAll sets the fields in pairs, which holds alternating names and values. It returns the number
// of new fields. As in Redis 7.2, insertion order is not preserved if there are more than
// MaxSmallFields pairs, even if many of the names are duplicates.
func (h *Hash) SetAll(pairs [][]byte) (added int) {
	before := h.Len()
	if len(pairs)/2 > MaxSmallFields {
		h.sort()
	}
	if h.t.linear || h.t.few(len(pairs)/2) {
		for pair := range slices.Chunk(pairs, 2) {
			h.Set(Field{Name: pair[0], Value: pair[1]})
		}
		return h.Len() - before
	}
	l := loader{t: &h.t}
	for pair := range slices.Chunk(pairs, 2) {
		h.t.record(effects.HSet, pair...)
		l.addField(&Field{Name: pair[0], Value: pair[1]})
	}
	l.merge()
	return h.Len() - before
}

// DeleteAll removes fields and returns how many existed.
func (h *Hash) DeleteAll(names [][]byte) (deleted int) {
	before := h.Len()
	if h.t.linear || h.t.few(len(names)) {
		for _, name := range names {
			h.Delete(name)
		}
		return before - h.Len()
	}
	l := loader{t: &h.t}
	for _, name := range names {
		h.t.record(effects.HDel, name)
		l.addField(&Field{Name: name})
		l.elems[len(l.elems)-1].deleted = true
	}
	l.merge()
	return before - h.Len()
}

// SetAll sets the members' scores in order, skipping any member for which the permits callback
// returns false. For an existing member, the callback's old argument is the current score. SetAll
// returns the number of members added and the number of score changes.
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
	if z.t.few(len(members)) {
		for i := range members {
			if old := z.find(members[i].Name); set(&members[i], old.score(), old.found) {
				z.set(members[i], old)
			}
		}
		return added, changed
	}
	l := loader{t: &z.names, elems: make([]pending, 0, len(members))}
	for i := range members {
		l.addMember(&members[i])
	}
	z.replace(&l, func(elem []byte, given []pending) []byte {
		for i := range given {
			old, m := Member{}, memberOf(given[i].data)
			if elem != nil {
				old = memberOf(elem)
			}
			if set(&m, old.Score, elem != nil) {
				elem = given[i].data
			}
		}
		return elem
	})
	return added, changed
}

// DeleteAll removes members and returns how many existed.
func (z *SortedSet) DeleteAll(names [][]byte) (deleted int) {
	before := z.Len()
	if z.t.few(len(names)) {
		for _, name := range names {
			z.Delete(name)
		}
		return before - z.Len()
	}
	l := loader{t: &z.names, elems: make([]pending, 0, len(names))}
	for _, name := range names {
		l.addMember(&Member{Name: name})
	}
	z.replace(&l, func([]byte, []pending) []byte { return nil })
	return before - z.Len()
}

// replace updates or removes the members named in l. For each name, it calls next with the current
// element (or nil) and all of l's elements with that name. The callback returns the new element, or
// nil to remove the member.
func (z *SortedSet) replace(l *loader, next func(elem []byte, given []pending) []byte) {
	if z.t.root.node == nil {
		z.reindex(0, z.Len(), false)
	}
	l.sort()
	names, scores := loader{t: &z.names}, loader{t: &z.t}
	for from, to := 0, 0; to < len(l.elems); from = to {
		for to++; l.isDuplicate(to); {
			to++
		}
		given := l.elems[from:to]
		_, old := z.names.search(given[0].sortKey, given[0].data[scoreSize:])
		elem := next(old, given)
		// Skip unchanged members. Elements are never empty, so nil compares equal only to nil.
		if string(elem) == string(old) {
			continue
		}
		if old != nil {
			scores.addRef(old, true)
		}
		if elem != nil {
			z.recordSet(memberOf(elem))
			scores.addRef(elem, false)
			names.addRef(elem, false)
		} else {
			z.t.record(effects.ZRem, old[scoreSize:])
			names.addRef(old, true)
		}
	}
	names.merge()
	scores.merge()
	if z.t.root.node == nil {
		z.names.root = subtree{}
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
		if !l.isDuplicate(i + 1) {
			last = append(last, l.elems[i])
		}
	}
	if l.t.root.isSingleLarge() {
		l.t.growRoot()
	}
	l.t.merge(&l.t.root, last)
	l.t.rebalanceRoot()
}

// merge applies sorted, distinct elements to a subtree. The result may be empty, underfull or
// overfull.
func (t *tree) merge(s *subtree, elems []pending) {
	if s.node == nil {
		t.mergeBlock(s, elems)
		return
	}
	n := t.writable(s)
	for len(elems) > 0 { // iterate backward, because a change shifts later children
		last := &elems[len(elems)-1]
		i := t.childFor(n, last.sortKey, t.kind.name(last.data))
		from := 0
		if i > 0 {
			from = sort.Search(len(elems), func(j int) bool {
				return !t.startsAfter(&n.children[i], elems[j].sortKey, t.kind.name(elems[j].data))
			})
		}
		changed := t.mergeChild(n.children[i], elems[from:])
		n.children, elems = slices.Replace(n.children, i, i+1, changed...), elems[:from]
		t.rebalance(n, i, i+len(changed))
	}
	s.recount()
}

// mergeChild merges elements into a subtree and returns the non-empty subtrees that replace it. If
// the subtree is a block with a single large element, the elements that sort before and after it go
// into separate blocks, so that the large block is not copied.
func (t *tree) mergeChild(child subtree, elems []pending) []subtree {
	parts := []subtree{child}
	if child.isSingleLarge() {
		large, _ := first(child.block)
		at, found := slices.BinarySearchFunc(elems, large, func(e pending, large []byte) int {
			return -t.compare(large, e.sortKey, t.kind.name(e.data))
		})
		parts = make([]subtree, 3)
		if !found {
			parts[1] = child
		}
		t.mergeBlock(&parts[0], elems[:at])
		t.mergeBlock(&parts[2], elems[at:])
	} else {
		t.merge(&parts[0], elems)
	}
	return slices.DeleteFunc(parts, func(s subtree) bool { return s.n == 0 })
}

func (t *tree) mergeBlock(s *subtree, elems []pending) {
	size := len(s.block)
	for i := range elems {
		if !elems[i].deleted {
			size += (&element{elems[i].data}).packedSize()
		}
	}
	block := newBlock(size, 0)[:0]
	n, rest := s.n, s.block
	for i := range elems {
		before, after, found := t.splitAround(rest, &elems[i])
		block, rest = append(block, before...), after
		if found {
			n--
		}
		if !elems[i].deleted {
			e, at := element{elems[i].data}, len(block)
			block = block[:at+e.packedSize()]
			e.pack(block[at:])
			n++
		}
	}
	block = append(block, rest...)
	s.summary, s.block, s.stamp = summary{n: n, bytes: len(block)}, block, t.stamp
}

// splitAround returns the parts of a block that sort before and after e. found reports whether the
// block has an element with the same name as e. Such an element is left out of both parts.
func (t *tree) splitAround(block []byte, e *pending) (before, after []byte, found bool) {
	name := t.kind.name(e.data)
	for rest := block; len(rest) > 0; {
		elem, next := first(rest)
		if c := t.compare(elem, e.sortKey, name); c >= 0 {
			before, after = block[:len(block)-len(rest)], rest
			if c == 0 {
				after = next
			}
			return before, after, c == 0
		}
		rest = next
	}
	return block, nil, false
}
