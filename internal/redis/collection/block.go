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

// MaxFlatHash is the size in bytes up to which a small hash is stored as one block, regardless of
// the limits above. A tree would add 4 to 15% to its size and would have to be on the Go heap.
// Copying the block for every change takes a few microseconds at most.
const MaxFlatHash = 16 << 10

func fitsFlat(n, size int) bool { return n <= MaxSmallFields && size <= MaxFlatHash }

// joinable reports whether adjacent blocks with these totals should be merged.
func joinable(n, size int) bool { return n <= maxElements*3/4 && size <= maxBytes*3/4 }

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

// spliceBlock fills dst with src, in which the bytes in [a, b) are replaced by e, or removed if e
// is nil. dst must have the resulting size. It may start at the same address as src.
func spliceBlock(dst, src []byte, a, b int, e *element) []byte {
	end := len(dst) - (len(src) - b)
	if unsafe.SliceData(dst) != unsafe.SliceData(src) { //nolint:gosec // addresses are only compared
		copy(dst, src[:a])
	}
	copy(dst[end:], src[b:])
	if e != nil {
		e.pack(dst[a:end])
	}
	return dst
}

// MaxRetainCopy is the length of the longest slice that Retain copies.
const MaxRetainCopy = MaxFlatHash

// Retain takes a name, value or item returned by any handle, and returns a slice with the same
// contents that no later change affects. The result is a copy, unless b is longer than
// MaxRetainCopy. Such an element has a block to itself, which is never modified.
func Retain(b []byte) []byte {
	if len(b) > MaxRetainCopy {
		return b
	}
	return slices.Clone(b)
}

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
	at := 0
	for range n {
		at = after(block, at)
	}
	return at
}

// after returns the offset that follows the element at the given offset.
func after(block []byte, at int) int {
	if n := int(block[at]); n < 0x80 {
		return at + 1 + n
	}
	n := 0
	for shift := 0; ; shift += 7 { // decode the varint here, so that the function can be inlined
		b := int(block[at])
		if at, n = at+1, n|b&0x7f<<shift; b < 0x80 {
			return at + n
		}
	}
}

// prefetch loads a block into the CPU cache. Walking over its elements would wait for one cache
// line after another, because each offset depends on the previous one, but these loads overlap. The
// result only keeps the compiler from removing them.
//
//go:noinline
func prefetch(block []byte) (sum byte) { //nolint:unparam // see above
	const cacheLine = 64
	for i := 0; i < min(len(block), maxBytes); i += cacheLine {
		sum += block[i]
	}
	return sum
}

// offsets holds the start offsets of a block's elements.
type offsets [maxElements]uint16

// read records the offsets of the block's n elements. The offsets fit in 16 bits because a block
// with several elements is at most maxBytes long.
func (s *offsets) read(block []byte, n int) {
	prefetch(block)
	at := 0
	for i := range s[:n] {
		s[i], at = uint16(at), after(block, at)
	}
}

func (s *offsets) at(block []byte, i int) []byte {
	elem, _ := first(block[s[i]:])
	return elem
}
