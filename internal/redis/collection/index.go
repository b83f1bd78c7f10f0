package collection

import "iter"

// Index is a set of byte strings in bytewise order. It is not a Redis type: the store uses it for
// secondary indexes, which need the same sharing, undo and checksums as values. Its Body is hashed
// with seed 0. The zero Index must not be used.
type Index struct{ t tree }

// IndexOf returns a handle to the index stored in b.
func IndexOf(b Body) Index { return Index{open(b, ordered, 0)} }

// Body completes the pending changes and returns the result.
func (x *Index) Body() Body { return x.t.body() }

// Rank returns the number of elements that sort before elem.
func (x *Index) Rank(elem []byte) int { return x.t.position(elem) }

// From iterates forward from the element with rank i.
func (x *Index) From(i int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { x.t.root.forward(i, yield) }
}

// Add adds a copy of elem, unless the index contains it.
func (x *Index) Add(elem []byte) {
	if i, found := x.t.search(keyPrefix(elem), elem); found == nil {
		x.t.splice(i, i, &element{elem})
	}
}

// Delete removes elem if the index contains it.
func (x *Index) Delete(elem []byte) {
	if i, found := x.t.search(keyPrefix(elem), elem); found != nil {
		x.t.splice(i, i+1, nil)
	}
}

// Load bulk-loads an empty index with copies of elems, which must be in strictly ascending order.
func (x *Index) Load(elems iter.Seq[[]byte]) { x.t.fill(elems) }
