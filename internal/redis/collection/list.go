package collection

import (
	"iter"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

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
func (l *List) Insert(i int, item []byte) {
	switch i {
	case l.Len():
		l.t.record(effects.RPush, item)
	case 0:
		l.t.record(effects.LPush, item)
	default:
		l.t.stopRecording() // see InsertBeside
	}
	l.t.splice(i, i, &element{item})
}

// InsertBeside inserts a copy of item before or after the item at index pivot, which must be the
// first occurrence of that item. Unlike Insert, it can record an insertion at any index.
func (l *List) InsertBeside(pivot int, after bool, item []byte) {
	i, where := pivot, "BEFORE"
	if after {
		i, where = pivot+1, "AFTER"
	}
	l.t.record(effects.LInsert, []byte(where), l.At(pivot), item)
	l.t.splice(i, i, &element{item})
}

// Set replaces the item at index i with a copy of item.
func (l *List) Set(i int, item []byte) {
	l.t.record(effects.LSet, effects.Number(i), item)
	l.t.splice(i, i+1, &element{item})
}

// Delete removes the items in [from, to). It takes O(log n) time regardless of how many it removes.
func (l *List) Delete(from, to int) {
	switch {
	case from >= to:
		return
	case from == 0:
		l.t.recordRange(effects.LTrim, to, -1)
	case to == l.Len():
		l.t.recordRange(effects.LTrim, 0, from-1)
	default:
		l.t.stopRecording()
	}
	l.t.splice(from, to, nil)
}

// Fill bulk-loads an empty list with copies of items.
func (l *List) Fill(items iter.Seq[[]byte]) { l.t.fill(items) }

// Remove removes the occurrences of item from the given index on, and returns their number. It
// leaves the comparisons to the caller, who accounts for their cost: compare must report whether a
// candidate equals item, and whether to continue. item must not alias the list.
func (l *List) Remove(item []byte, from int, compare func(candidate []byte) (equal, more bool)) (removed int) {
	before := l.Len()
	complete := l.deleteFunc(from, compare)
	removed = before - l.Len()

	switch {
	case removed == 0:
	case from == 0:
		l.t.record(effects.LRem, effects.Number(removed), item)
	case complete:
		l.t.record(effects.LRem, effects.Number(-removed), item)
	default:
		l.t.stopRecording()
	}
	return removed
}

// deleteFunc calls fn for each item, starting at the given index. It deletes the item if fn returns
// remove == true, and stops once fn returns more == false. fn must not retain the item. The result
// is false if fn has asked to stop.
func (l *List) deleteFunc(from int, fn func(item []byte) (remove, more bool)) (complete bool) {
	at, more := 0, true
	l.t.prune(func(s summary) bool {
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
	return more
}
