package collection

import (
	"cmp"
	"container/heap"
	"iter"
	"slices"
)

// All sets with the same seed order their members identically, so they can be merged in a single
// pass that takes a few nanoseconds per member.

// Fill bulk-loads an empty set with copies of members, which must be distinct and in set order.
func (s *Set) Fill(members iter.Seq[[]byte]) { s.t.fill(members) }

// Union iterates, in set order, over the members that occur in any of the sets. All sets must have
// the same seed.
func Union(sets []Set) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		walkers := newWalkerHeap(sets)
		for len(walkers) > 0 {
			smallest := *walkers[0]
			if !yield(smallest.elem) {
				return
			}
			for len(walkers) > 0 && walkers[0].compare(&smallest) == 0 {
				walkers.advance((*walker).next)
			}
		}
	}
}

// Intersection is like Union, but yields only the members common to all sets.
func Intersection(sets []Set) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		walkers := make([]*walker, len(sets))
		for i := range sets {
			walkers[i] = sets[i].t.walk()
		}
		slices.SortStableFunc(walkers, func(a, b *walker) int { return cmp.Compare(a.tree.root.n, b.tree.root.n) })
		smallest := walkers[0]
		for !smallest.done {
			if ahead := seekAll(walkers[1:], smallest); ahead != nil {
				if ahead.done {
					return
				}
				smallest.seek(ahead)
				continue
			}
			if !yield(smallest.elem) {
				return
			}
			smallest.next()
		}
	}
}

// seekAll advances the walkers to o's current element. It returns the first walker whose set lacks
// that element, or nil.
func seekAll(walkers []*walker, o *walker) *walker {
	for _, w := range walkers {
		if w.seek(o); w.done || w.compare(o) != 0 {
			return w
		}
	}
	return nil
}

// Difference is like Union, but yields the members of the first set that are in no other set.
func Difference(sets []Set) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		walkers := newWalkerHeap(sets[1:])
		for w := sets[0].t.walk(); !w.done; w.next() {
			for len(walkers) > 0 && walkers[0].compare(w) < 0 {
				walkers.advance(func(o *walker) { o.seek(w) })
			}
			if (len(walkers) == 0 || walkers[0].compare(w) != 0) && !yield(w.elem) {
				return
			}
		}
	}
}

// walkerHeap is a min-heap of the walkers that still have elements, ordered by their current
// element.
type walkerHeap []*walker

var _ heap.Interface = (*walkerHeap)(nil)

func newWalkerHeap(sets []Set) walkerHeap {
	f := make(walkerHeap, 0, len(sets))
	for i := range sets {
		if w := sets[i].t.walk(); !w.done {
			f = append(f, w)
		}
	}
	heap.Init(&f)
	return f
}

// advance applies step to the walker with the smallest element and restores the heap.
func (f *walkerHeap) advance(step func(w *walker)) {
	smallest := (*f)[0]
	if step(smallest); smallest.done {
		heap.Pop(f)
	} else {
		heap.Fix(f, 0)
	}
}

// Len implements heap.Interface.
func (f *walkerHeap) Len() int { return len(*f) }

// Less implements heap.Interface.
func (f *walkerHeap) Less(i, j int) bool { return (*f)[i].compare((*f)[j]) < 0 }

// Swap implements heap.Interface.
func (f *walkerHeap) Swap(i, j int) { (*f)[i], (*f)[j] = (*f)[j], (*f)[i] }

// Push implements heap.Interface.
func (f *walkerHeap) Push(w any) { *f = append(*f, w.(*walker)) }

// Pop implements heap.Interface.
func (f *walkerHeap) Pop() any {
	last := len(*f) - 1
	w := (*f)[last]
	*f = (*f)[:last]
	return w
}
