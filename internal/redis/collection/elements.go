package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"

	"github.com/zeebo/xxh3"
)

// kind is the kind of a tree's elements, which determines their format and their order: by place,
// and by name if the places are equal.
type kind uint8

const (
	items   kind = iota // of a list, in the order of their positions
	fields              // of a hash, by the keyed hash of their names
	members             // of a set, by their keyed hash
	scored              // of a sorted set, by score
	named               // the same elements, by the keyed hash of their names
)

// scoreSize is the length of the score before the name of a sorted set's element.
const scoreSize = 8

// place is the first criterion of the order.
func (t *tree) place(elem []byte) uint64 {
	switch t.kind {
	case fields, members, named:
		return t.hash(t.kind.name(elem))
	case scored:
		return binary.BigEndian.Uint64(elem)
	case items:
	}
	return 0
}

// hash is the keyed hash of a name, or of its beginning: names are compared with each other anyway,
// and a search must not take long because of a long one.
func (t *tree) hash(name []byte) uint64 {
	return xxh3.HashSeed(name[:min(len(name), maxBytes)], t.seed)
}

// name is the part of an element that names it.
func (k kind) name(elem []byte) []byte {
	switch k {
	case fields:
		name, _, _ := splitField(elem)
		return name
	case scored, named:
		return elem[scoreSize:]
	case members, items:
	}
	return elem
}

// compare compares an element with one of the given place and name.
func (t *tree) compare(elem []byte, place uint64, name []byte) int {
	if c := cmp.Compare(t.place(elem), place); c != 0 {
		return c
	}
	return bytes.Compare(t.kind.name(elem), name)
}

// A field begins with the length of its name and a bit that says whether it has a deadline:
//
//	length<<1 | timed, [deadline,] name, value

// fieldHead appends what stands before the name of a field.
func fieldHead(dst []byte, f *Field) []byte {
	if f.Deadline == 0 {
		return binary.AppendUvarint(dst, uint64(len(f.Name))<<1)
	}
	dst = binary.AppendUvarint(dst, uint64(len(f.Name))<<1|1)
	return binary.BigEndian.AppendUint64(dst, uint64(f.Deadline))
}

func splitField(elem []byte) (name, value []byte, deadline int64) {
	n, size := uint64(elem[0]), 1
	if n >= 0x80 {
		n, size = binary.Uvarint(elem)
	}
	elem = elem[size:]
	if n&1 != 0 {
		deadline = int64(binary.BigEndian.Uint64(elem))
		elem = elem[8:]
	}
	n >>= 1
	return elem[:n:n], elem[n:], deadline
}

// deadline is that of an element, 0 if it has none.
func (k kind) deadline(elem []byte) int64 {
	if k != fields {
		return 0
	}
	_, _, deadline := splitField(elem)
	return deadline
}

// placeOf is a number that is ordered as the scores are. -0 is 0.
func placeOf(score float64) uint64 {
	bits := math.Float64bits(score + 0)
	if bits>>63 != 0 {
		return ^bits
	}
	return bits | 1<<63
}

// scoreAt is the score of that place.
func scoreAt(place uint64) float64 {
	if place>>63 == 0 {
		return math.Float64frombits(^place)
	}
	return math.Float64frombits(place &^ (1 << 63))
}
