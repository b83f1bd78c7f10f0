package psyncserver

import (
	"bytes"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

// list emits the commands that update or create a list. It returns false if those commands delete
// and recreate the list, which clears its TTL.
func (w *writer) list(key []byte, before, after collection.Body) (kept bool) {
	a, b := w.items(before), w.items(after)
	if a.Len() == 0 {
		w.push(key, &b, 0, b.Len())
		return true
	}
	first, last := collection.CommonItems(&a, &b)
	removed, added := a.Len()-first-last, b.Len()-first-last
	switch {
	case removed == 0 && (added <= 1 || first == 0 || last == 0):
		w.insert(key, &b, first, added)
	case added == 0 && first == 0:
		w.command("LTRIM", key, number(int64(removed)), number(-1))
	case added == 0 && last == 0:
		w.command("LTRIM", key, number(0), number(int64(first-1)))
	case removed == added && removed <= max(first+last, 1):
		for i := first; i < first+added; i++ {
			w.command("LSET", key, number(int64(i)), b.At(i))
		}
	case removed > added && w.remove(key, before, &b, first, last), removed == added && w.rotate(key, before, &b):
	default:
		w.command("DEL", key)
		w.push(key, &b, 0, b.Len())
		return false
	}
	return true
}

func (w *writer) items(body collection.Body) collection.List { return collection.ListOf(body, w.seed) }

// push emits RPUSH for the elements of l in the index range [from, to).
func (w *writer) push(key []byte, l *collection.List, from, to int) {
	if from == to {
		return
	}
	for item := range l.From(from) {
		if w.add("RPUSH", key, item); from == to-1 {
			break
		}
		from++
	}
	w.end("RPUSH", key)
}

// insert emits commands that insert n elements of the updated list l, starting at index at.
// Multiple elements can only be inserted at the head or tail of the list.
func (w *writer) insert(key []byte, l *collection.List, at, n int) {
	switch after := l.Len() - at - n; {
	case n == 0:
	case after == 0:
		w.push(key, l, at, at+n)
	case at == 0:
		for i := n - 1; i >= 0; i-- {
			w.add("LPUSH", key, l.At(i))
		}
		w.end("LPUSH", key)
	default: // LINSERT needs a unique pivot, so substitute the marker temporarily
		w.command("LSET", key, number(int64(at)), w.marker)
		w.command("LINSERT", key, []byte("BEFORE"), w.marker, l.At(at))
		w.command("LSET", key, number(int64(at+1)), l.At(at+1))
	}
}

// remove emits an LREM if that would produce the new list l, and reports whether it did.
func (w *writer) remove(key []byte, before collection.Body, l *collection.List, first, last int) bool {
	a := w.items(before)
	removed := a.Len() - l.Len()
	head, tail := a.At(first), a.At(a.Len()-1-last)
	if rest := w.without(before, head, 0, removed); equal(&rest, l) {
		w.command("LREM", key, number(int64(removed)), head)
		return true
	}
	spare := -removed
	for item := range a.From(0) {
		if bytes.Equal(item, tail) {
			spare++
		}
	}
	if rest := w.without(before, tail, spare, removed); equal(&rest, l) {
		w.command("LREM", key, number(int64(-removed)), tail)
		return true
	}
	return false
}

// without returns a copy of list with n occurrences of an element removed. The first spare
// occurrences are kept.
func (w *writer) without(list collection.Body, one []byte, spare, n int) collection.List {
	rest := w.items(list)
	rest.DeleteFunc(0, func(item []byte) (removed, more bool) {
		if !bytes.Equal(item, one) {
			return false, true
		}
		if spare > 0 {
			spare--
			return false, true
		}
		n--
		return true, n > 0
	})
	return rest
}

// rotate emits an LMOVE if moving one element to the other end would produce l, and reports whether
// it did.
func (w *writer) rotate(key []byte, before collection.Body, l *collection.List) bool {
	left, right := w.items(before), w.items(before)
	end := left.Len() - 1
	item := bytes.Clone(left.At(0))
	left.Delete(0, 1)
	left.Insert(end, item)
	if equal(&left, l) {
		w.command("LMOVE", key, key, []byte("LEFT"), []byte("RIGHT"))
		return true
	}
	item = bytes.Clone(right.At(end))
	right.Delete(end, end+1)
	right.Insert(0, item)
	if equal(&right, l) {
		w.command("LMOVE", key, key, []byte("RIGHT"), []byte("LEFT"))
		return true
	}
	return false
}

func equal(a, b *collection.List) bool {
	if a.Len() != b.Len() {
		return false
	}
	first, last := collection.CommonItems(a, b)
	return first+last == a.Len()
}
