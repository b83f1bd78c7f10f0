package collection

import (
	"cmp"
	"container/heap"
	"iter"
	"slices"
)

// All sets with the same seed have the same order, so they can be merged in a single pass at a few
// nanoseconds per member.

// Fill bulk-loads an empty set with copies of members, which must be distinct and in set order.
func (s *Set) Fill(members iter.Seq[[]byte]) { s.t.fill(members) }

// Union iterates, in set order, over the members of any of the sets. All sets must have the same
// seed.
func Union(sets []Set) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		front := newFront(sets)
		for len(front) > 0 {
			least := *front[0]
			if !yield(least.elem) {
				return
			}
			for len(front) > 0 && front[0].compare(&least) == 0 {
				front.move((*walker).next)
			}
		}
	}
}

// Intersection is like Union, for the members common to all sets.
func Intersection(sets []Set) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		walkers := make([]*walker, len(sets))
		for i := range sets {
			walkers[i] = sets[i].t.walk()
		}
		slices.SortStableFunc(walkers, func(a, b *walker) int { return cmp.Compare(a.tree.top.n, b.tree.top.n) })
		least := walkers[0]
		for !least.done {
			if ahead := passes(walkers[1:], least); ahead != nil {
				if ahead.done {
					return
				}
				least.seek(ahead)
				continue
			}
			if !yield(least.elem) {
				return
			}
			least.next()
		}
	}
}

// seekAll advances the walkers to o's element, and returns the first that does not contain it, or
// nil.
func passes(walkers []*walker, o *walker) *walker {
	for _, w := range walkers {
		if w.seek(o); w.done || w.compare(o) != 0 {
			return w
		}
	}
	return nil
}

// Difference is like Union, for the members of the first set that are in none of the others.
func Difference(sets []Set) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		front := newFront(sets[1:])
		for w := sets[0].t.walk(); !w.done; w.next() {
			for len(front) > 0 && front[0].compare(w) < 0 {
				front.move(func(o *walker) { o.seek(w) })
			}
			if (len(front) == 0 || front[0].compare(w) != 0) && !yield(w.elem) {
				return
			}
		}
	}
}

// walkerHeap is a min-heap of unfinished walkers, ordered by their current elements.
type front []*walker

var _ heap.Interface = (*front)(nil)

func newFront(sets []Set) front {
	f := make(front, 0, len(sets))
	for i := range sets {
		if w := sets[i].t.walk(); !w.done {
			f = append(f, w)
		}
	}
	heap.Init(&f)
	return f
}

// advance applies step to the walker with the smallest element and restores the heap.
func (f *front) move(on func(w *walker)) {
	least := (*f)[0]
	if on(least); least.done {
		heap.Pop(f)
	} else {
		heap.Fix(f, 0)
	}
}

// Len implements heap.Interface.
func (f *front) Len() int { return len(*f) }

// Less implements heap.Interface.
func (f *front) Less(i, j int) bool { return (*f)[i].compare((*f)[j]) < 0 }

// Swap implements heap.Interface.
func (f *front) Swap(i, j int) { (*f)[i], (*f)[j] = (*f)[j], (*f)[i] }

// Push implements heap.Interface.
func (f *front) Push(w any) { *f = append(*f, w.(*walker)) }

// Pop implements heap.Interface.
func (f *front) Pop() any {
	last := len(*f) - 1
	w := (*f)[last]
	*f = (*f)[:last]
	return w
}
