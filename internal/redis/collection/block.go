package collection

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"unsafe"
)

// A block is a run of elements, each with its length before it as a varint.

// Limits of a block. A larger element has a block of its own.
const (
	maxElements = 64
	maxBytes    = 4096
)

// fits reports whether n elements, which take size bytes with their lengths, fit into one block.
func fits(n, size int) bool { return n <= 1 || n <= maxElements && size <= maxBytes }

// element is an element in pieces, so that none is copied before its place is known.
type element [3][]byte

func (e *element) size() int { return len(e[0]) + len(e[1]) + len(e[2]) }

// packedSize is the number of bytes that the element takes in a block.
func (e *element) packedSize() int {
	n := e.size()
	return (bits.Len(uint(n)|1)+6)/7 + n
}

// pack writes the element to dst, which has its packed size.
func (e *element) pack(dst []byte) {
	dst = dst[binary.PutUvarint(dst, uint64(e.size())):]
	for _, piece := range e {
		dst = dst[copy(dst, piece):]
	}
}

// overlaps reports whether a piece of the element lies in the memory of block.
func (e *element) overlaps(block []byte) bool {
	from := uintptr(unsafe.Pointer(unsafe.SliceData(block))) //nolint:gosec // addresses are only compared
	for _, piece := range e {
		at := uintptr(unsafe.Pointer(unsafe.SliceData(piece))) //nolint:gosec // addresses are only compared
		if len(piece) > 0 && at >= from && at < from+uintptr(cap(block)) {
			return true
		}
	}
	return false
}

// newBlock is the memory for a block of a size, with some room to grow. All blocks come from here.
func newBlock(size, room int) []byte { return slices.Grow([]byte(nil), size+room)[:size] }

// first returns the first element of a block and the rest of it.
func first(block []byte) (elem, rest []byte) {
	n, size := uint64(block[0]), 1
	if n >= 0x80 {
		n, size = binary.Uvarint(block)
	}
	end := size + int(n)
	return block[size:end:end], block[end:]
}

// skip is the number of bytes that the first n elements of a block take.
func skip(block []byte, n int) int {
	rest := block
	for range n {
		_, rest = first(rest)
	}
	return len(block) - len(rest)
}

// starts are the places of the elements of a block.
type starts [maxElements]uint16

// read finds the places of n elements. A block of several is at most maxBytes long.
func (s *starts) read(block []byte, n int) {
	rest := block
	for i := range n {
		s[i] = uint16(len(block) - len(rest))
		_, rest = first(rest)
	}
}

// at is element i of the block.
func (s *starts) at(block []byte, i int) []byte {
	elem, _ := first(block[s[i]:])
	return elem
}
