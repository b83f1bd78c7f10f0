package store

import (
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

// Type is the type of a value.
type Type uint8

// Value types.
const (
	TypeNone Type = iota
	TypeString
	TypeHash
	TypeList
	TypeSet
	TypeSortedSet
	TypeStream
)

var typeNames = [...]string{"none", "string", "hash", "list", "set", "zset", "stream"}

// String returns the name of the type as reported by TYPE.
func (t Type) String() string { return typeNames[t] }

// Value is the value of a key. Every Value that the store returns is immutable. Copies share
// memory. The zero Value has TypeNone.
type Value struct {
	// data points to the bytes of a string or a single-block collection. The capacity exceeds the
	// size only inside the store, where Append uses the spare bytes; a value is clipped when it
	// leaves the store. Two 32-bit lengths take less space than a slice.
	data           *byte
	size, capacity uint32
	tree           *collection.Tree // set only for a multi-block collection
	buffer         *stringBuffer    // set only for a large string that a StringEditor has allocated
	elements       uint32           // number of elements in a collection
	typ            Type
	hasTTLs        bool // the hash has fields with TTLs
}

// StringValue returns a string value that takes ownership of b, which must be shorter than 4 GiB
// and must not be modified afterward.
func StringValue(b []byte) Value {
	n := uint32(len(b))
	return Value{typ: TypeString, data: unsafe.SliceData(b), size: n, capacity: n} //nolint:gosec // data has n bytes
}

// CollectionValue returns a collection value of type t.
func CollectionValue(t Type, b collection.Body) Value {
	v := StringValue(b.Block)
	v.typ, v.tree, v.elements, v.hasTTLs = t, b.Tree, uint32(b.Len), b.HasTTLs
	return v
}

// Type returns the type of the value.
func (v Value) Type() Type { return v.typ }

// Bytes returns the contents of a string value. The result aliases the value and must not be
// modified.
func (v Value) Bytes() []byte { return unsafe.Slice(v.data, v.size)[:v.size:v.size] } //nolint:gosec // data has size bytes

func (v Value) withCapacity() []byte { return unsafe.Slice(v.data, v.capacity)[:v.size] } //nolint:gosec // data has capacity bytes

// Body returns the contents of a collection value.
func (v Value) Body() collection.Body {
	return collection.Body{Block: v.Bytes(), Tree: v.tree, Len: int(v.elements), HasTTLs: v.hasTTLs}
}

// Len returns the number of elements in a collection. For a stream, these are its internal records.
func (v Value) Len() int { return int(v.elements) }

// clipped returns v without spare capacity, so that appending to one copy cannot overwrite another.
func (v Value) clipped() Value {
	v.capacity = v.size
	return v
}

// memory returns the size of the value's contents in bytes.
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

// storeWork returns the cost of storing the value. A tree has a fixed cost, because a change copies
// only a small part of it.
func (v Value) storeWork() int64 {
	if v.tree == nil {
		return int64(v.size) / 2
	}
	return treeWork
}

// nextFieldExpiry returns the earliest expire time of a hash field, or 0 if there is none.
func (v Value) nextFieldExpiry() int64 {
	if !v.hasTTLs {
		return 0
	}
	b := v.Body()
	return b.NextExpiry()
}

// withoutExpired returns a copy of the hash that omits the fields that have expired by now.
func (v Value) withoutExpired(now int64, seed uint64) Value {
	h := collection.HashOf(v.Body(), seed)
	h.Expire(now)
	return CollectionValue(TypeHash, h.Body())
}

// sumBlock is the size of the blocks in which a string is checksummed. Append rehashes only the
// last block, which takes about 0.2 µs.
const sumBlock = 4096

// sum returns a keyed checksum of the contents. For a string it is the sum of the block hashes,
// each seeded with the block's offset. Values of different types may have equal checksums.
func (v Value) sum(seed uint64) uint64 {
	if v.typ == TypeString {
		return sumFrom(v.Bytes(), 0, seed)
	}
	b := v.Body()
	return b.Hash(seed)
}

// recomputedSum computes the checksum from scratch. If memory is corrupt, the result differs from
// v.sum.
func (v Value) recomputedSum(seed uint64) uint64 {
	if v.tree == nil {
		return v.sum(seed)
	}
	b := v.Body()
	return b.Recompute(seed)
}

// extendedSum returns a string's checksum, given the checksum of its first n bytes.
func (v Value) extendedSum(old uint64, n int, seed uint64) uint64 {
	last := n - n%sumBlock
	return old - sumFrom(v.Bytes()[:n], last, seed) + sumFrom(v.Bytes(), last, seed)
}

// sumFrom adds up the block hashes of b, starting at the given offset.
func sumFrom(b []byte, from int, seed uint64) uint64 {
	var sum uint64
	for at := from; at < len(b); at += sumBlock {
		sum += xxh3.HashSeed(b[at:min(at+sumBlock, len(b))], seed+uint64(at))
	}
	return sum
}
