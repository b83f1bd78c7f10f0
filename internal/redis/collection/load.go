package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

// Load bulk-loads an empty hash with copies of the fields, which may be in any order. A small hash
// keeps that order. Load is much cheaper than calling Set for each field. If a name occurs twice,
// it returns false and the hash must not be used.
func (h *Hash) Load(fields iter.Seq[Field]) (unique bool) {
	l, size := loader{t: &h.t}, 0
	for f := range fields {
		l.addField(&f)
		size += (&element{l.elems[len(l.elems)-1].data}).packedSize()
	}
	h.t.linear = small(len(l.elems), size)
	l.keepOrder = h.t.linear
	return l.fill()
}

// Load is like Hash.Load but for a set.
func (s *Set) Load(members iter.Seq[[]byte]) (unique bool) {
	l := loader{t: &s.t}
	for name := range members {
		l.add(name)
	}
	return l.fill()
}

// Load is like Hash.Load but for a sorted set. It is fastest if the members are already sorted.
func (z *SortedSet) Load(members iter.Seq[Member]) (unique bool) {
	l := loader{t: &z.t}
	for m := range members {
		l.addMember(&m)
	}
	if !l.fill() {
		return false
	}
	l.t = &z.names
	for i := range l.elems {
		l.elems[i].sortKey = z.names.sortKey(l.elems[i].data)
	}
	if !l.fill() {
		return false
	}
	if z.t.root.node == nil {
		z.names.root = subtree{}
	}
	return true
}

// loader sorts elements and then either bulk-loads an empty tree with them or merges them into an
// existing tree.
type loader struct {
	t     *tree
	elems []pending
	arena []byte // backing storage for copied elements

	keepOrder bool // fill stores the elements in insertion order
}

// pending is an element that is not in a block yet.
type pending struct {
	sortKey uint64
	data    []byte
	order   uint32 // insertion order
	deleted bool   // if set, this is a deletion and only the name in data is used
}

// add copies and concatenates the given parts to form a new element.
func (l *loader) add(parts ...[]byte) {
	const minArena, maxArena = 1 << 10, 64 << 10
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	if size > cap(l.arena)-len(l.arena) {
		l.arena = make([]byte, 0, max(size, min(2*cap(l.arena), maxArena), minArena))
	}
	from := len(l.arena)
	for _, p := range parts {
		l.arena = append(l.arena, p...)
	}
	l.addRef(l.arena[from:len(l.arena):len(l.arena)], false)
}

// addRef adds an element without copying it. data must not change until the loader is done.
func (l *loader) addRef(data []byte, remove bool) {
	l.elems = append(l.elems, pending{sortKey: l.t.sortKey(data), data: data, order: uint32(len(l.elems)), deleted: remove})
}

func (l *loader) addField(f *Field) {
	var head [24]byte
	l.t.noTTLs = l.t.noTTLs && f.ExpireTime == 0
	l.add(appendFieldHeader(head[:0], f), f.Name, f.Value)
}

func (l *loader) addMember(m *Member) {
	var score [scoreSize]byte
	binary.BigEndian.PutUint64(score[:], scoreKey(m.Score))
	l.add(score[:], m.Name)
}

func (l *loader) compare(a, b *pending) int {
	if a.sortKey != b.sortKey {
		return cmp.Compare(a.sortKey, b.sortKey)
	}
	return bytes.Compare(l.t.kind.name(a.data), l.t.kind.name(b.data))
}

// sort sorts the elements in tree order. Duplicates keep their insertion order.
func (l *loader) sort() {
	slices.SortFunc(l.elems, func(a, b pending) int {
		if a.sortKey != b.sortKey {
			return cmp.Compare(a.sortKey, b.sortKey)
		}
		return cmp.Or(l.compare(&a, &b), cmp.Compare(a.order, b.order))
	})
}

// isDuplicate reports whether element i has the same name as its predecessor.
func (l *loader) isDuplicate(i int) bool {
	return i > 0 && i < len(l.elems) && l.compare(&l.elems[i-1], &l.elems[i]) == 0
}

// fill bulk-loads the tree and reports whether all names were unique.
func (l *loader) fill() bool {
	l.sort()
	for i := range l.elems {
		if l.isDuplicate(i) {
			return false
		}
	}
	if l.keepOrder {
		slices.SortFunc(l.elems, func(a, b pending) int { return cmp.Compare(a.order, b.order) })
	}
	l.t.fill(func(yield func([]byte) bool) {
		for i := range l.elems {
			if !yield(l.elems[i].data) {
				return
			}
		}
	})
	return true
}
