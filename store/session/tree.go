package session

import (
	"math"
	"math/bits"
	"slices"
)

// tree is a copy-on-write B+ tree of records. Every write of a session searches one, so it is laid
// out to minimize cache misses: an inner node is searched in a dense array, and a leaf by
// interpolation, because most records start with a hash. The zero tree is empty.
type tree[R record] struct {
	root node[R]
	mark *byte // identifies the nodes that no clone shares
}

// node is a leaf if inner is nil. Except for the root, it is at least a quarter full.
type node[R record] struct {
	recs  []R
	inner *inner[R]
	len   int // number of records in the subtree
	mark  *byte
}

type inner[R record] struct {
	firsts   []uint64 // the first word of each child's first record
	children []node[R]
}

const (
	maxRecords  = 64
	maxChildren = 256
	// A leaf's array is reallocated with minSpare free slots when it has none or over maxSpare.
	minSpare, maxSpare = 4, 16
)

// clone returns an independent copy in constant time.
func (t *tree[R]) clone() *tree[R] {
	t.mark = new(byte)
	return &tree[R]{t.root, new(byte)}
}

// width returns the number of records or children, and its limit.
func (n *node[R]) width() (width, limit int) {
	if n.inner == nil {
		return len(n.recs), maxRecords
	}
	return len(n.inner.children), maxChildren
}

func (n *node[R]) first() R {
	for n.inner != nil {
		n = &n.inner.children[0]
	}
	return n.recs[0]
}

// bounds is a range that contains the first words of a subtree's records.
type bounds struct{ low, high uint64 }

var anyWord = bounds{0, math.MaxUint64}

// child returns the index and the bounds of the child that would contain rec.
func (n *inner[R]) child(rec *R, b bounds) (int, bounds) {
	i, end := 0, len(n.firsts)
	for i+1 < end {
		middle := (i + end) / 2
		if w := n.firsts[middle]; w < (*rec)[0] || w == (*rec)[0] && !less(*rec, n.children[middle].first()) {
			i = middle
		} else {
			end = middle
		}
	}
	if b.low = n.firsts[i]; end < len(n.firsts) {
		b.high = n.firsts[end]
	}
	return i, b
}

// search returns the index of the first record in a leaf that is not less than rec.
func (n *node[R]) search(rec *R, b bounds) (i int) {
	if w := (*rec)[0]; b.low < w && w < b.high {
		hi, lo := bits.Mul64(w-b.low, uint64(len(n.recs)))
		guess, _ := bits.Div64(hi, lo, b.high-b.low)
		i = int(guess)
	}
	for i < len(n.recs) && less(n.recs[i], *rec) {
		i++
	}
	for i > 0 && !less(n.recs[i-1], *rec) {
		i--
	}
	return i
}

// ascend calls fn for each record that is not less than from. If fn returns false, ascend stops and
// returns false.
func (n *node[R]) ascend(from *R, b bounds, fn func(rec R) bool) bool {
	if n.inner == nil {
		return !slices.ContainsFunc(n.recs[n.search(from, b):], func(rec R) bool { return !fn(rec) })
	}
	i, b := n.inner.child(from, b)
	for ; i < len(n.inner.children); i++ {
		if !n.inner.children[i].ascend(from, b, fn) {
			return false
		}
		b = bounds{} // makes the search start at the first record
	}
	return true
}

// rank returns the number of records that are less than rec.
func (n *node[R]) rank(rec *R, b bounds) (rank int) {
	if n.inner == nil {
		return n.search(rec, b)
	}
	i, b := n.inner.child(rec, b)
	for j := range i {
		rank += n.inner.children[j].len
	}
	return rank + n.inner.children[i].rank(rec, b)
}

// change adds a record that the tree lacks if delta is 1, or removes one that it contains if delta
// is -1.
func (t *tree[R]) change(rec R, delta int) {
	t.changeIn(&t.root, &rec, anyWord, delta)
	switch width, limit := t.root.width(); {
	case width > limit:
		t.root = node[R]{inner: &inner[R]{[]uint64{0}, []node[R]{t.root}}, len: t.root.len, mark: t.mark}
		t.rebalance(t.root.inner, 0)
	case width == 1 && t.root.inner != nil:
		t.root = t.root.inner.children[0]
	}
}

// changeIn may leave n too large or too small.
func (t *tree[R]) changeIn(n *node[R], rec *R, b bounds, delta int) {
	if spare := cap(n.recs) - len(n.recs) - delta; n.mark != t.mark || n.inner == nil && (spare < 0 || spare > maxSpare) {
		width, _ := n.width()
		*n = t.part(n, 0, width)
	}
	n.len += delta
	if n.inner != nil {
		i, b := n.inner.child(rec, b)
		t.changeIn(&n.inner.children[i], rec, b, delta)
		if width, limit := n.inner.children[i].width(); width > limit || width < limit/4 || (*rec)[0] <= b.low {
			t.rebalance(n.inner, i)
		}
	} else if i := n.search(rec, b); delta > 0 {
		n.recs = slices.Insert(n.recs, i, *rec)
	} else {
		n.recs = slices.Delete(n.recs, i, i+1)
	}
}

// rebalance joins child i with a neighbor if it is too small, splits it if it is too large, and
// updates its first word.
func (t *tree[R]) rebalance(n *inner[R], i int) {
	if width, limit := n.children[i].width(); width < limit/4 {
		i = max(i-1, 0)
		n.children[i] = t.join(&n.children[i], &n.children[i+1])
		n.children, n.firsts = slices.Delete(n.children, i+1, i+2), slices.Delete(n.firsts, i+1, i+2)
	}
	if width, limit := n.children[i].width(); width > limit {
		half := t.part(&n.children[i], width/2, width)
		n.children[i] = t.part(&n.children[i], 0, width/2)
		n.children, n.firsts = slices.Insert(n.children, i+1, half), slices.Insert(n.firsts, i+1, half.first()[0])
	}
	n.firsts[i] = n.children[i].first()[0]
}

// part returns an unshared node with the given range of the records or children of n.
func (t *tree[R]) part(n *node[R], from, to int) node[R] {
	if n.inner == nil {
		return node[R]{recs: append(slices.Grow([]R(nil), to-from+minSpare), n.recs[from:to]...), len: to - from, mark: t.mark}
	}
	p := node[R]{inner: &inner[R]{slices.Clone(n.inner.firsts[from:to]), slices.Clone(n.inner.children[from:to])}, mark: t.mark}
	for i := range p.inner.children {
		p.len += p.inner.children[i].len
	}
	return p
}

// join returns an unshared node with the contents of two nodes of the same height.
func (t *tree[R]) join(a, b *node[R]) node[R] {
	n := node[R]{recs: slices.Concat(a.recs, b.recs), len: a.len + b.len, mark: t.mark}
	if a.inner != nil {
		n.inner = &inner[R]{slices.Concat(a.inner.firsts, b.inner.firsts), slices.Concat(a.inner.children, b.inner.children)}
	}
	return n
}
