package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

// Load gives an empty hash copies of fields, which may come in any order. That costs a small part
// of calling Set for each. If two have one name it returns false, and the hash must not be used.
func (h *Hash) Load(fields iter.Seq[Field]) (unique bool) {
	l := loader{t: &h.t}
	for f := range fields {
		l.addField(&f)
	}
	return l.fill()
}

// Load gives an empty set copies of members: see Hash.Load.
func (s *Set) Load(members iter.Seq[[]byte]) (unique bool) {
	l := loader{t: &s.t}
	for name := range members {
		l.add(name)
	}
	return l.fill()
}

// Load gives an empty sorted set copies of members: see Hash.Load. It is quickest if they come in
// order.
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
		l.elems[i].place = z.names.place(l.elems[i].text)
	}
	if !l.fill() {
		return false
	}
	if z.t.top.node == nil {
		z.names.top = subtree{}
	}
	return true
}

// loader puts elements in order, and fills a tree with them or merges them into it.
type loader struct {
	t     *tree
	elems []loose
	room  []byte // for the next elements
}

// loose is an element outside a block, or its name.
type loose struct {
	place uint64
	text  []byte
	order uint32 // in which they were added
	gone  bool   // merge removes the element of that name; the rest of text does not count
}

// add adds an element that consists of pieces.
func (l *loader) add(pieces ...[]byte) {
	const least, most = 1 << 10, 64 << 10
	size := 0
	for _, p := range pieces {
		size += len(p)
	}
	if size > cap(l.room)-len(l.room) {
		l.room = make([]byte, 0, max(size, min(2*cap(l.room), most), least))
	}
	from := len(l.room)
	for _, p := range pieces {
		l.room = append(l.room, p...)
	}
	l.keep(l.room[from:len(l.room):len(l.room)], false)
}

// keep adds an element that stays as it is until the loader has done its work.
func (l *loader) keep(text []byte, gone bool) {
	l.elems = append(l.elems, loose{place: l.t.place(text), text: text, order: uint32(len(l.elems)), gone: gone})
}

func (l *loader) addField(f *Field) {
	var head [24]byte
	l.add(fieldHead(head[:0], f), f.Name, f.Value)
}

func (l *loader) addMember(m *Member) {
	var score [scoreSize]byte
	binary.BigEndian.PutUint64(score[:], placeOf(m.Score))
	l.add(score[:], m.Name)
}

// compare compares two elements by the order of the tree.
func (l *loader) compare(a, b *loose) int {
	if a.place != b.place {
		return cmp.Compare(a.place, b.place)
	}
	return bytes.Compare(l.t.kind.name(a.text), l.t.kind.name(b.text))
}

// sort puts the elements in the order of the tree, and those of one name in that in which they
// came.
func (l *loader) sort() {
	slices.SortFunc(l.elems, func(a, b loose) int {
		if a.place != b.place { // nearly always
			return cmp.Compare(a.place, b.place)
		}
		return cmp.Or(l.compare(&a, &b), cmp.Compare(a.order, b.order))
	})
}

// repeats reports whether element i has the name of the one before.
func (l *loader) repeats(i int) bool {
	return i > 0 && i < len(l.elems) && l.compare(&l.elems[i-1], &l.elems[i]) == 0
}

// fill fills the tree and reports whether all elements are different.
func (l *loader) fill() bool {
	l.sort()
	for i := range l.elems {
		if l.repeats(i) {
			return false
		}
	}
	l.t.fill(func(yield func([]byte) bool) {
		for i := range l.elems {
			if !yield(l.elems[i].text) {
				return
			}
		}
	})
	return true
}
