package collection

import (
	"bytes"
	"cmp"
	"unsafe"
)

// Collections that have come from each other share most of their blocks. So what differs between two
// of them is found in a time that depends on the difference, and hardly on their sizes.

// HashChanges calls gone with the names of the fields that only the first hash has, and set with the
// fields of the second one that are not the same in the first. old is then the field there, or the
// zero Field. Both hashes have one seed.
func HashChanges(before, after *Hash, gone func(name []byte), set func(old, f Field)) {
	differences(&before.t, &after.t, func(old, now []byte) {
		switch {
		case now == nil:
			gone(fields.name(old))
		case old == nil:
			set(Field{}, fieldOf(now))
		default:
			set(fieldOf(old), fieldOf(now))
		}
	})
}

// SetChanges calls gone with the members that only the first set has, and came with those that only
// the second one has. Both sets have one seed.
func SetChanges(before, after *Set, gone, came func(name []byte)) {
	differences(&before.t, &after.t, func(old, now []byte) {
		if now == nil {
			gone(old)
		} else {
			came(now)
		}
	})
}

// SortedSetChanges calls gone with the members that only the first sorted set has, and came with those
// that only the second one has. A member with another score counts as another member.
func SortedSetChanges(before, after *SortedSet, gone, came func(m Member)) {
	differences(&before.t, &after.t, func(old, now []byte) {
		if now == nil {
			gone(memberOf(old))
		} else {
			came(memberOf(now))
		}
	})
}

// CommonItems is how many items two lists have in common at their beginnings and, behind these, at
// their ends.
func CommonItems(a, b *List) (first, last int) {
	most := min(a.Len(), b.Len())
	// What the lists share comes first: the rest may be equal by chance, and must not be counted twice.
	first = a.t.common(&b.t, most, false, true)
	last = a.t.common(&b.t, most-first, true, true)
	first = a.t.common(&b.t, most-last, false, false)
	last = a.t.common(&b.t, most-first, true, false)
	return first, last
}

// common is how many elements two trees have in common at their beginnings, or at their ends if back
// is set, but not more than most. With shared it compares no elements, and counts only subtrees that
// both have.
func (t *tree) common(o *tree, most int, back, shared bool) (n int) {
	a, b := t.run(back), o.run(back)
	for n < most {
		n += a.skipShared(b)
		x, y := a.peek(), b.peek()
		if shared || x == nil || y == nil || !bytes.Equal(x, y) {
			break
		}
		a.drop()
		b.drop()
		n++
	}
	return min(n, most)
}

// differences calls fn with the elements that are not the same in two trees, in their order, which is
// not that of a list. Elements that differ in their contents only come together; otherwise one of
// them is nil.
func differences(before, after *tree, fn func(old, now []byte)) {
	a, b := before.run(false), after.run(false)
	for {
		a.skipShared(b)
		old, now := a.peek(), b.peek()
		var order int
		switch {
		case old == nil && now == nil:
			return
		case old == nil:
			order = 1
		case now == nil:
			order = -1
		case bytes.Equal(old, now):
			a.drop()
			b.drop()
			continue
		default:
			if order = cmp.Compare(before.place(old), after.place(now)); order == 0 {
				order = bytes.Compare(before.kind.name(old), after.kind.name(now))
			}
		}
		switch {
		case order < 0:
			fn(old, nil)
		case order > 0:
			fn(nil, now)
		default:
			fn(old, now)
		}
		if order <= 0 {
			a.drop()
		}
		if order >= 0 {
			b.drop()
		}
	}
}

// run is what is left of a tree, from its beginning or from its end.
type run struct {
	back  bool
	later [][]subtree // subtrees that were not entered; the last ones come first
	elems [][]byte    // what is left of the block that was entered
}

func (t *tree) run(back bool) *run {
	r := &run{back: back}
	if t.top.n > 0 {
		r.later = [][]subtree{{t.top}}
	}
	return r
}

// next is the next subtree, or nil if there is none.
func (r *run) next() *subtree {
	for len(r.later) > 0 {
		level := r.later[len(r.later)-1]
		switch {
		case len(level) == 0:
			r.later = r.later[:len(r.later)-1]
		case r.back:
			return &level[len(level)-1]
		default:
			return &level[0]
		}
	}
	return nil
}

// leave leaves out the subtree that next has returned.
func (r *run) leave() {
	level := &r.later[len(r.later)-1]
	if r.back {
		*level = (*level)[:len(*level)-1]
	} else {
		*level = (*level)[1:]
	}
}

// enter enters the subtree that next has returned.
func (r *run) enter(s *subtree) {
	r.leave()
	if s.node != nil {
		r.later = append(r.later, s.node.kids)
		return
	}
	r.elems = r.elems[:0]
	for rest := s.block; len(rest) > 0; {
		var elem []byte
		elem, rest = first(rest)
		r.elems = append(r.elems, elem)
	}
}

// skipShared leaves out the subtrees that both have next, and returns how many elements these have.
func (r *run) skipShared(o *run) (n int) {
	for len(r.elems) == 0 && len(o.elems) == 0 {
		a, b := r.next(), o.next()
		if a == nil || b == nil {
			break
		}
		if a.is(b) {
			n += a.n
			r.leave()
			o.leave()
			continue
		}
		high, other := a.height(), b.height()
		if high == 0 && other == 0 {
			break
		}
		if high >= other {
			r.enter(a)
		}
		if other >= high {
			o.enter(b)
		}
	}
	return n
}

// peek is the next element, or nil if there is none.
func (r *run) peek() []byte {
	for len(r.elems) == 0 {
		s := r.next()
		if s == nil {
			return nil
		}
		r.enter(s)
	}
	if r.back {
		return r.elems[len(r.elems)-1]
	}
	return r.elems[0]
}

// drop leaves out the element that peek has returned.
func (r *run) drop() {
	if r.back {
		r.elems = r.elems[:len(r.elems)-1]
	} else {
		r.elems = r.elems[1:]
	}
}

// is reports whether two subtrees are the same in memory.
func (s *subtree) is(o *subtree) bool {
	if s.node != nil || o.node != nil {
		return s.node == o.node
	}
	return s.n == o.n && len(s.block) == len(o.block) && unsafe.SliceData(s.block) == unsafe.SliceData(o.block) //nolint:gosec // addresses are only compared
}

// height is the number of levels below the subtree.
func (s *subtree) height() (n int) {
	for s.node != nil {
		s, n = &s.node.kids[0], n+1
	}
	return n
}
