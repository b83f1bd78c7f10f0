package rdb

import (
	"encoding/binary"
	"iter"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// zipList iterates over the entries of a ziplist:
//
//	total size (4 bytes), tail offset (4), entry count (2), entries, 0xff
//
// Each entry consists of the previous entry's length, an encoding or length, and the data.
func (r *Reader) zipList(packed []byte) iter.Seq[[]byte] {
	return r.packed(packed, 4+4+2, 8, func(c *cursor) []byte {
		if c.byte() == 254 { // the previous entry's length is in the next 4 bytes
			c.take(4)
		}
		switch first := c.byte(); {
		case first>>6 == 0:
			return c.take(uint64(first))
		case first>>6 == 1:
			return c.take(uint64(first&0x3f)<<8 | uint64(c.byte()))
		case first == 0x80:
			return c.take(bigEndian(c.take(4)))
		case first == 0xc0:
			return c.int(2)
		case first == 0xd0:
			return c.int(4)
		case first == 0xe0:
			return c.int(8)
		case first == 0xf0:
			return c.int(3)
		case first == 0xfe:
			return c.int(1)
		case first > 0xf0 && first < 0xfe:
			return effects.Number(int64(first&0x0f) - 1)
		}
		c.bad = true
		return nil
	})
}

// listPack iterates over the entries of a listpack:
//
//	total size (4 bytes), entry count (2), entries, 0xff
//
// Each entry consists of an encoding or length, the data, and a trailer that holds their combined
// size.
func (r *Reader) listPack(packed []byte) iter.Seq[[]byte] {
	return r.packed(packed, listPackHead, 4, (*cursor).listPackEntry)
}

const listPackHead = 4 + 2

func (c *cursor) listPackEntry() []byte {
	before := len(c.b)
	text := c.listPackData()
	size, padded := backLength(before - len(c.b))
	if padded && len(c.b) > 0 && c.b[0] == 0 {
		size++
	}
	c.take(size)
	return text
}

// backLength returns the size of the length trailer of an n-byte entry. The trailer stores 7 bits
// per byte. If padded is true, Redis 7 writes an extra leading zero, whereas Redis 8.8 and Valkey 9
// do not. Neither side can read the other's form.
func backLength(n int) (size uint64, padded bool) {
	for size = 1; n>>(7*size) > 0; {
		size++
	}
	return size, size > 1 && n == 1<<(7*size)-1
}

// listPackData reads a listpack entry, excluding its trailing length.
func (c *cursor) listPackData() []byte {
	switch first := c.byte(); {
	case first < 0x80:
		return effects.Number(int64(first))
	case first < 0xc0:
		return c.take(uint64(first & 0x3f))
	case first < 0xe0:
		n := int64(first&0x1f)<<8 | int64(c.byte())
		return effects.Number(n << 51 >> 51) // sign-extend from 13 bits
	case first < 0xf0:
		return c.take(uint64(first&0x0f)<<8 | uint64(c.byte()))
	case first == 0xf0:
		return c.take(c.uint(4))
	case first == 0xf1:
		return c.int(2)
	case first == 0xf2:
		return c.int(3)
	case first == 0xf3:
		return c.int(4)
	case first == 0xf4:
		return c.int(8)
	}
	c.bad = true
	return nil
}

// int reads a signed little-endian integer and returns it as a decimal string.
func (c *cursor) int(size uint64) []byte {
	unused := 64 - 8*size
	return effects.Number(int64(c.uint(size)<<unused) >> unused)
}

func bigEndian(b []byte) (n uint64) {
	for _, next := range b {
		n = n<<8 | uint64(next)
	}
	return n
}

// zipMap iterates over the fields and values of a zipmap:
//
//	field count (1 byte), alternating fields and values, 0xff
//
// Each string is prefixed with its length. A value's prefix also gives the number of padding bytes
// that follow the value.
func (r *Reader) zipMap(packed []byte) iter.Seq[[]byte] {
	const end, long = 255, 254
	return func(yield func([]byte) bool) {
		c := cursor{b: packed}
		c.byte() // skip the count, which is unreliable for more than 253 fields
		for isValue := false; ; isValue = !isValue {
			n := uint64(c.byte())
			if n == end && !isValue && len(c.b) == 0 {
				return
			}
			if n == long {
				n = c.uint(4)
			}
			unused := uint64(0)
			if isValue {
				unused = uint64(c.byte())
			}
			text := c.take(n)
			c.take(unused)
			if c.bad || n == end {
				r.in.bad = true
				return
			}
			if !yield(text) {
				return
			}
		}
	}
}

// packed iterates over the entries of a ziplist or listpack. countAt is the offset of the entry
// count, and head is the offset of the first entry.
func (r *Reader) packed(b []byte, head, countAt int, next func(c *cursor) []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		const unknownCount = 0xffff // stored if the count does not fit in 16 bits
		if !isFramed(b, head) {
			r.in.bad = true
			return
		}
		count := int(b[countAt]) | int(b[countAt+1])<<8
		c := cursor{b: b[head : len(b)-1]}
		n := 0
		for ; len(c.b) > 0; n++ {
			text := next(&c)
			if c.bad || n == count && count != unknownCount {
				r.in.bad = true
				return
			}
			if !yield(text) {
				return
			}
		}
		if n != count && count != unknownCount {
			r.in.bad = true
		}
	}
}

// isFramed reports whether a ziplist or listpack has a header of the given size, the correct total
// size and a terminator.
func isFramed(b []byte, head int) bool {
	return len(b) > head && int64(binary.LittleEndian.Uint32(b)) == int64(len(b)) && b[len(b)-1] == 0xff
}

// intSet reads an intset: the integer size (4 bytes), the count (4 bytes), and the integers.
func (r *Reader) intSet(yield func(e *Element) bool) {
	c := cursor{b: r.readString()}
	size, n := c.uint(4), c.uint(4)
	if size != 2 && size != 4 && size != 8 || n*size != uint64(len(c.b)) {
		r.in.bad = true
	}
	for range n {
		if r.failed() || !yield(&Element{Name: c.int(size)}) {
			return
		}
	}
}

// decompress expands LZF data to the given size. A control byte n below 32 is followed by n+1
// literal bytes. Any other control byte starts a back reference:
//
//	3 bits    length-2; if 7, an extra byte follows and is added to the length
//	5+8 bits  distance-1; the low 8 bits are in the last byte
func (r *Reader) decompress(packed []byte, size uint64) []byte {
	const maxExpansion = 264 // longest output of a 3-byte back reference
	if size == 0 || size > maxExpansion*uint64(len(packed)) {
		r.in.bad = true
		return nil
	}
	if int64(size) > r.budget {
		r.err = ErrTooLarge
		return nil
	}
	r.budget -= int64(size)
	out := make([]byte, 0, size)
	c := cursor{b: packed}
	for len(c.b) > 0 {
		first := c.byte()
		if first < 1<<5 {
			out = append(out, c.take(uint64(first)+1)...)
			continue
		}
		n := int(first >> 5)
		if n == 7 {
			n += int(c.byte())
		}
		from := len(out) - (int(first&0x1f)<<8 | int(c.byte())) - 1
		if n += 2; from < 0 || len(out)+n > int(size) {
			c.bad = true
			break
		}
		for n > 0 { // a back reference may overlap its own output
			part := out[from:min(from+n, len(out))]
			out = append(out, part...)
			n -= len(part)
		}
	}
	if c.bad || len(out) != int(size) {
		r.in.bad = true
		return nil
	}
	return out
}
