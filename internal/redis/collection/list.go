package collection

import "iter"

// List is a sequence of items. The zero List must not be used.
type List struct{ t tree }

// ListOf returns a handle to the list stored in b.
func ListOf(b Body, seed uint64) List { return List{open(b, items, seed)} }

// Body completes the pending changes and returns the result.
func (l *List) Body() Body { return l.t.body() }

// Len returns the number of items.
func (l *List) Len() int { return l.t.root.n }

// At returns the item at index i, where 0 <= i < Len().
func (l *List) At(i int) []byte { return l.t.at(i) }

// From iterates forward from index i.
func (l *List) From(i int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { l.t.root.forward(i, yield) }
}

// Back iterates backward from index i.
func (l *List) Back(i int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if l.Len() > 0 {
			l.t.root.backward(i, yield)
		}
	}
}

// Insert inserts a copy of item before index i. An index of Len() appends.
func (l *List) Insert(i int, item []byte) { l.t.splice(i, i, &element{item}) }

// Set replaces the item at index i with a copy of item.
func (l *List) Set(i int, item []byte) { l.t.splice(i, i+1, &element{item}) }

// Delete removes the items in [from, to). It takes O(log n) time regardless of how many it removes.
func (l *List) Delete(from, to int) {
	if from < to {
		l.t.splice(from, to, nil)
	}
}

// Fill bulk-loads an empty list with copies of items.
func (l *List) Fill(items iter.Seq[[]byte]) { l.t.fill(items) }

// DeleteFunc calls fn for each item, starting at the given index. It deletes the item if fn returns
// remove == true, and stops once fn returns more == false. fn must not retain the item.
func (l *List) DeleteFunc(from int, fn func(item []byte) (remove, more bool)) {
	at, more := 0, true
	l.t.prune(func(s *summary) bool {
		if at+s.n <= from {
			at += s.n
			return false
		}
		return more
	}, func(item []byte) (remove bool) {
		at++
		if at > from && more {
			remove, more = fn(item)
		}
		return remove
	})
}
