package collection

import (
	"bytes"
	"unsafe"
)

// Versions of a collection share most of their blocks, so the cost of diffing two versions depends
// mainly on the size of the difference rather than the size of the collection.

// HashChanges compares an old and a new version of a hash. Both must have the same seed. It calls
// the removed callback for each deleted field and the set callback for each new or changed field.
// For a new field, old is the zero Field.
//
// If the new version is small, applying the changes in order also reproduces the order of its
// fields: a field that has moved is reported as removed and then as new, and all removals precede
// the first new field.
func HashChanges(before, after *Hash, removed func(name []byte), set func(old, f Field)) {
	from, compare := *before, before.t.compareElements
	if after.Small() {
		compare = matchFields
	} else {
		from.sort()
	}
	differences(&from.t, &after.t, compare, func(old, now []byte) {
		switch {
		case now == nil:
			removed(fields.name(old))
		case old == nil:
			set(Field{}, fieldOf(now))
		default:
			set(fieldOf(old), fieldOf(now))
		}
	})
}

// matchFields makes differences drop old fields until one has the name of the next new field. The
// fields that remain are the longest prefix of the new version that is a subsequence of the old
// one.
func matchFields(old, now []byte) int {
	if bytes.Equal(fields.name(old), fields.name(now)) {
		return 0
	}
	return -1
}

// SetChanges compares an old and a new version of a set. Both must have the same seed. It calls the
// removed callback for each deleted member and the added callback for each new one.
func SetChanges(before, after *Set, removed, added func(name []byte)) {
	differences(&before.t, &after.t, before.t.compareElements, func(old, now []byte) {
		if now == nil {
			removed(old)
		} else {
			added(now)
		}
	})
}

// SortedSetChanges is like SetChanges for sorted sets. A member whose score changed is reported as
// both removed and added.
func SortedSetChanges(before, after *SortedSet, removed, added func(m Member)) {
	differences(&before.t, &after.t, before.t.compareElements, func(old, now []byte) {
		if now == nil {
			removed(memberOf(old))
		} else {
			added(memberOf(now))
		}
	})
}

// CommonItems returns the lengths of the common prefix and the common suffix of two lists. The
// prefix and suffix do not overlap.
func CommonItems(a, b *List) (first, last int) {
	limit := min(a.Len(), b.Len())
	// Count the shared subtrees first. Other items may be equal by chance and must not be counted
	// in both the prefix and the suffix.
	first = a.t.common(&b.t, limit, false, true)
	last = a.t.common(&b.t, limit-first, true, true)
	first = a.t.common(&b.t, limit-last, false, false)
	last = a.t.common(&b.t, limit-first, true, false)
	return first, last
}

// common returns the length of the two trees' common prefix, or of their common suffix if back is
// true. The result is capped at limit. If shared is true, common counts only shared subtrees and
// does not compare elements.
func (t *tree) common(o *tree, limit int, back, shared bool) (n int) {
	a, b := t.newDiffIter(back), o.newDiffIter(back)
	for n < limit {
		n += a.skipShared(b)
		x, y := a.peek(), b.peek()
		if shared || x == nil || y == nil || !bytes.Equal(x, y) {
			break
		}
		a.drop()
		b.drop()
		n++
	}
	return min(n, limit)
}

func (t *tree) compareElements(a, b []byte) int { return t.compare(a, t.sortKey(b), t.kind.name(b)) }

// differences calls fn, in order, for the elements that differ between two trees. The trees must
// not be lists. Elements for which compare returns 0 are passed as a pair. Otherwise, the lesser
// element is taken to be in only one of the trees, and the other argument is nil.
func differences(before, after *tree, compare func(old, now []byte) int, fn func(old, now []byte)) {
	a, b := before.newDiffIter(false), after.newDiffIter(false)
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
			order = compare(old, now)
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

// diffIter iterates over a tree in either direction and can skip whole subtrees.
type diffIter struct {
	back  bool
	stack [][]subtree // subtrees not yet entered, for each level
	elems [][]byte    // remaining elements of the current block
}

func (t *tree) newDiffIter(back bool) *diffIter {
	r := &diffIter{back: back}
	if t.root.n > 0 {
		r.stack = [][]subtree{{t.root}}
	}
	return r
}

func (r *diffIter) next() *subtree {
	for len(r.stack) > 0 {
		level := r.stack[len(r.stack)-1]
		switch {
		case len(level) == 0:
			r.stack = r.stack[:len(r.stack)-1]
		case r.back:
			return &level[len(level)-1]
		default:
			return &level[0]
		}
	}
	return nil
}

// skip advances past the next subtree.
func (r *diffIter) skip() {
	level := &r.stack[len(r.stack)-1]
	if r.back {
		*level = (*level)[:len(*level)-1]
	} else {
		*level = (*level)[1:]
	}
}

// enter descends into s, which must be the next subtree.
func (r *diffIter) enter(s *subtree) {
	r.skip()
	if s.node != nil {
		r.stack = append(r.stack, s.node.children)
		return
	}
	r.elems = r.elems[:0]
	for rest := s.block; len(rest) > 0; {
		var elem []byte
		elem, rest = first(rest)
		r.elems = append(r.elems, elem)
	}
}

// skipShared advances both iterators past shared subtrees and returns the number of elements
// skipped.
func (r *diffIter) skipShared(o *diffIter) (n int) {
	for len(r.elems) == 0 && len(o.elems) == 0 {
		a, b := r.next(), o.next()
		if a == nil || b == nil {
			break
		}
		if a.identical(b) {
			n += a.n
			r.skip()
			o.skip()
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

func (r *diffIter) peek() []byte {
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

// drop consumes the element that peek returned.
func (r *diffIter) drop() {
	if r.back {
		r.elems = r.elems[:len(r.elems)-1]
	} else {
		r.elems = r.elems[1:]
	}
}

// identical reports whether two subtrees share the same memory.
func (s *subtree) identical(o *subtree) bool {
	if s.node != nil || o.node != nil {
		return s.node == o.node
	}
	return s.n == o.n && len(s.block) == len(o.block) && unsafe.SliceData(s.block) == unsafe.SliceData(o.block) //nolint:gosec // addresses are only compared
}

func (s *subtree) height() (n int) {
	for s.node != nil {
		s, n = &s.node.children[0], n+1
	}
	return n
}
