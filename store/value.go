package store

import (
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

// Type is the type of a value.
type Type uint8

// The types.
const (
	TypeNone Type = iota
	TypeString
	TypeHash
	TypeList
	TypeSet
	TypeSortedSet
)

var typeNames = [...]string{"none", "string", "hash", "list", "set", "zset"}

// String is the name of the type as in the reply to TYPE.
func (t Type) String() string { return typeNames[t] }

// Value is the value of a key. It is immutable: a change sets another one. Copies share the
// memory. The zero Value has TypeNone.
type Value struct {
	// data are the bytes of a string, or of the only block of a collection; there are size of them.
	// room is more than size inside an Entry only: Append grows into that tail, so values that leave
	// an Entry are clipped. Two 32-bit numbers instead of a slice keep an Entry within 112 bytes.
	data       *byte
	size, room uint32
	tree       *collection.Tree // of a collection of several blocks
	elements   uint32           // their number in a collection
	typ        Type
	timed      bool // fields of the hash have deadlines
}

// StringValue is a string value that owns b: nobody may change b afterwards. b is shorter than 4
// GiB.
func StringValue(b []byte) Value {
	n := uint32(len(b))
	return Value{typ: TypeString, data: unsafe.SliceData(b), size: n, room: n} //nolint:gosec // data has n bytes
}

// CollectionValue is a collection of type t.
func CollectionValue(t Type, b collection.Body) Value {
	v := StringValue(b.Block)
	v.typ, v.tree, v.elements, v.timed = t, b.Tree, uint32(b.Len), b.Timed
	return v
}

// Type returns the type of the value.
func (v Value) Type() Type { return v.typ }

// Bytes are the bytes of a string value; they alias it and never change.
func (v Value) Bytes() []byte { return unsafe.Slice(v.data, v.size)[:v.size:v.size] } //nolint:gosec // data has size bytes

// withRoom are the bytes with the free memory behind them.
func (v Value) withRoom() []byte { return unsafe.Slice(v.data, v.room)[:v.size] } //nolint:gosec // data has room for so many

// Body is the collection that the value is.
func (v Value) Body() collection.Body {
	return collection.Body{Block: v.Bytes(), Tree: v.tree, Len: int(v.elements), Timed: v.timed}
}

// Is reports whether two values are the same in memory. Then they are equal; others may be equal, too.
func (v Value) Is(o Value) bool {
	return v.typ == o.typ && v.data == o.data && v.size == o.size && v.tree == o.tree
}

// Len is the number of elements of a collection.
func (v Value) Len() int { return int(v.elements) }

// clipped returns the value without spare room, so that no two values grow into the same memory.
func (v Value) clipped() Value {
	v.room = v.size
	return v
}

// memory is the size of the value's contents, bytes.
func (v *Value) memory() int64 {
	if v.tree == nil {
		return int64(v.size)
	}
	return v.treeMemory()
}

func (v *Value) treeMemory() int64 {
	b := v.Body()
	return b.Size()
}

// price is the work of storing the value. Most of a tree is in memory already.
func (v Value) price() int64 {
	if v.tree == nil {
		return int64(v.size) / 2
	}
	return treeWork
}

// due is the earliest deadline of a field, 0 if none has one.
func (v Value) due() int64 {
	if !v.timed {
		return 0
	}
	h := collection.HashOf(v.Body(), 0)
	return h.Deadline()
}

// without is the hash without the fields that are due at now.
func (v Value) without(now int64, seed uint64) Value {
	h := collection.HashOf(v.Body(), seed)
	h.Expire(now)
	return CollectionValue(TypeHash, h.Body())
}

// sumBlock is the size of the blocks of a string that are summed apart. Append sums only the
// last block again, which takes about 0.2 µs.
const sumBlock = 4096

// sum is a keyed checksum of the contents. That of a string is the sum of the blocks' hashes, each
// seeded by its position. Values of different types may have equal sums.
func (v Value) sum(seed uint64) uint64 {
	if v.typ == TypeString {
		return sumFrom(v.Bytes(), 0, seed)
	}
	b := v.Body()
	return b.Hash(seed)
}

// recomputedSum is sum from the contents alone. It differs if memory was corrupted.
func (v Value) recomputedSum(seed uint64) uint64 {
	if v.tree == nil {
		return v.sum(seed)
	}
	b := v.Body()
	return b.Recompute(seed)
}

// extendedSum is the sum of a string if its first n bytes have the sum old.
func (v Value) extendedSum(old uint64, n int, seed uint64) uint64 {
	last := n - n%sumBlock
	return old - sumFrom(v.Bytes()[:n], last, seed) + sumFrom(v.Bytes(), last, seed)
}

// sumFrom adds up the blocks of b from the one that starts at from.
func sumFrom(b []byte, from int, seed uint64) uint64 {
	var sum uint64
	for at := from; at < len(b); at += sumBlock {
		sum += xxh3.HashSeed(b[at:min(at+sumBlock, len(b))], seed+uint64(at))
	}
	return sum
}
