package collection

import (
	"cmp"
	"container/heap"
	"iter"
	"slices"
)

// All sets with one seed have the same order. So several are merged in one pass, in which a member
// costs a few nanoseconds.

// Fill gives an empty set copies of members that come in the order of a set, each once.
func (s *Set) Fill(members iter.Seq[[]byte]) { s.t.fill(members) }

// Union are the members of any of the sets, in the order of a set. All have the same seed.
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

// Intersection are the members that all of the sets have: see Union.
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

// passes takes walkers to the element of o. It returns the first that does not find it.
func passes(walkers []*walker, o *walker) *walker {
	for _, w := range walkers {
		if w.seek(o); w.done || w.compare(o) != 0 {
			return w
		}
	}
	return nil
}

// Difference are the members of the first set that none of the others has: see Union.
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

// front is a heap of walkers by their elements. None of them is done.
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

// move has the walker at the least element go on.
func (f *front) move(on func(w *walker)) {
	least := (*f)[0]
	if on(least); least.done {
		heap.Pop(f)
	} else {
		heap.Fix(f, 0)
	}
}

// Len is the number of walkers.
func (f *front) Len() int { return len(*f) }

// Less compares two of them.
func (f *front) Less(i, j int) bool { return (*f)[i].compare((*f)[j]) < 0 }

// Swap exchanges two of them.
func (f *front) Swap(i, j int) { (*f)[i], (*f)[j] = (*f)[j], (*f)[i] }

// Push is there for heap.Interface.
func (f *front) Push(w any) { *f = append(*f, w.(*walker)) }

// Pop removes the last one.
func (f *front) Pop() any {
	last := len(*f) - 1
	w := (*f)[last]
	*f = (*f)[:last]
	return w
}
