package collection

import "iter"

// List is a list of items. The zero List must not be used.
type List struct{ t tree }

// ListOf is a handle of the list that b is.
func ListOf(b Body, seed uint64) List { return List{open(b, items, seed)} }

// Body ends the changes and returns the result.
func (l *List) Body() Body { return l.t.body() }

// Len is the number of items.
func (l *List) Len() int { return l.t.top.n }

// At is the item at a position from 0 to Len()-1.
func (l *List) At(i int) []byte { return l.t.at(i) }

// From are the items from a position on to the end.
func (l *List) From(i int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { l.t.top.forward(i, yield) }
}

// Back are the items from a position back to the first.
func (l *List) Back(i int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if l.Len() > 0 {
			l.t.top.backward(i, yield)
		}
	}
}

// Insert inserts a copy of item before position i; Len() is the end.
func (l *List) Insert(i int, item []byte) { l.t.splice(i, i, &element{item}) }

// Set replaces the item at a position by a copy of item.
func (l *List) Set(i int, item []byte) { l.t.splice(i, i+1, &element{item}) }

// Delete removes the items at the positions [from, to). It costs O(log n), however many they are.
func (l *List) Delete(from, to int) {
	if from < to {
		l.t.splice(from, to, nil)
	}
}

// Fill gives an empty list copies of items.
func (l *List) Fill(items iter.Seq[[]byte]) { l.t.fill(items) }

// DeleteFunc removes the items for which fn returns gone. It begins at position from and ends when
// fn does not want more. fn must not keep the item.
func (l *List) DeleteFunc(from int, fn func(item []byte) (gone, more bool)) {
	at, more := 0, true
	l.t.prune(func(s *summary) bool {
		if at+s.n <= from {
			at += s.n
			return false
		}
		return more
	}, func(item []byte) (gone bool) {
		at++
		if at > from && more {
			gone, more = fn(item)
		}
		return gone
	})
}
