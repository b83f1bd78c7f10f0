package collection

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"unsafe"
)

// A block is a sequence of elements, each prefixed with its length as a varint.

// Block size limits. An element larger than maxBytes is stored in a block by itself.
const (
	maxElements = 64
	maxBytes    = 4096
)

// fits reports whether n elements with the given total packed size fit in one block.
func fits(n, size int) bool { return n <= 1 || n <= maxElements && size <= maxBytes }

// element holds the parts of an element separately, so that each part is copied only once, directly
// into the block.
type element [3][]byte

func (e *element) size() int { return len(e[0]) + len(e[1]) + len(e[2]) }

// packedSize returns the size of the element in a block, including the length prefix.
func (e *element) packedSize() int {
	n := e.size()
	return (bits.Len(uint(n)|1)+6)/7 + n
}

// pack writes the element to dst, whose length must be packedSize.
func (e *element) pack(dst []byte) {
	dst = dst[binary.PutUvarint(dst, uint64(e.size())):]
	for _, part := range e {
		dst = dst[copy(dst, part):]
	}
}

// overlaps reports whether any part of the element aliases block.
func (e *element) overlaps(block []byte) bool {
	from := uintptr(unsafe.Pointer(unsafe.SliceData(block))) //nolint:gosec // addresses are only compared
	for _, part := range e {
		at := uintptr(unsafe.Pointer(unsafe.SliceData(part))) //nolint:gosec // addresses are only compared
		if len(part) > 0 && at >= from && at < from+uintptr(cap(block)) {
			return true
		}
	}
	return false
}

func newBlock(size, spare int) []byte { return slices.Grow([]byte(nil), size+spare)[:size] }

// first returns a block's first element and the rest of the block.
func first(block []byte) (elem, rest []byte) {
	n, size := uint64(block[0]), 1
	if n >= 0x80 {
		n, size = binary.Uvarint(block)
	}
	end := size + int(n)
	return block[size:end:end], block[end:]
}

// skip returns the size in bytes of the first n elements of a block.
func skip(block []byte, n int) int {
	rest := block
	for range n {
		_, rest = first(rest)
	}
	return len(block) - len(rest)
}

// offsets holds the start offsets of a block's elements.
type offsets [maxElements]uint16

// read records the offsets of the block's n elements. The offsets fit in 16 bits because a block
// with several elements is at most maxBytes long.
func (s *offsets) read(block []byte, n int) {
	rest := block
	for i := range n {
		s[i] = uint16(len(block) - len(rest))
		_, rest = first(rest)
	}
}

func (s *offsets) at(block []byte, i int) []byte {
	elem, _ := first(block[s[i]:])
	return elem
}
