package rdb

import "iter"

// zipList are the texts of a ziplist:
//
//	size 4, place of the last entry 4, number of entries 2, entries, 255
//
// An entry is the length of the one before it, its own form or length, and its bytes.
func (r *Reader) zipList(packed []byte) iter.Seq[[]byte] {
	return r.packed(packed, 4+4+2, 8, func(c *cursor) []byte {
		if c.byte() == 254 { // the length of the entry before takes 4 bytes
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
			return number(int64(first&0x0f) - 1)
		}
		c.bad = true
		return nil
	})
}

// listPack are the texts of a listpack:
//
//	size 4, number of entries 2, entries, 255
//
// An entry is its form or length, its bytes, and the length of both.
func (r *Reader) listPack(packed []byte) iter.Seq[[]byte] {
	return r.packed(packed, 4+2, 4, func(c *cursor) []byte {
		before := len(c.b)
		text := c.packedText()
		c.take(backLength(before - len(c.b)))
		return text
	})
}

// backLength is the size of the length behind an entry of n bytes: 7 bits in each byte.
func backLength(n int) uint64 {
	size := uint64(1)
	for n >= 1<<7 {
		n >>= 7
		size++
	}
	return size
}

// packedText reads the text of an entry of a listpack.
func (c *cursor) packedText() []byte {
	switch first := c.byte(); {
	case first < 0x80:
		return number(int64(first))
	case first < 0xc0:
		return c.take(uint64(first & 0x3f))
	case first < 0xe0:
		n := int64(first&0x1f)<<8 | int64(c.byte())
		return number(n << 51 >> 51) // a number of 13 bits with its sign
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

// int reads a number with its sign and returns it as a text.
func (c *cursor) int(size uint64) []byte {
	unused := 64 - 8*size
	return number(int64(c.uint(size)<<unused) >> unused)
}

func bigEndian(b []byte) (n uint64) {
	for _, next := range b {
		n = n<<8 | uint64(next)
	}
	return n
}

// zipMap are the texts of a zipmap:
//
//	number of fields 1, names and values in turn, 255
//
// Each has its length before it, and a value also the number of unused bytes behind it.
func (r *Reader) zipMap(packed []byte) iter.Seq[[]byte] {
	const end, long = 255, 254
	return func(yield func([]byte) bool) {
		c := cursor{b: packed}
		c.byte() // the number, which is not kept above 253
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

// packed are the texts of a ziplist or a listpack. The number of entries stands at countAt, the
// entries begin at head.
func (r *Reader) packed(b []byte, head, countAt int, next func(c *cursor) []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		const many = 0xffff // this or more entries
		c := cursor{b: b}
		if size := c.uint(4); size != uint64(len(b)) || len(b) <= head || b[len(b)-1] != 0xff {
			r.in.bad = true
			return
		}
		count := int(b[countAt]) | int(b[countAt+1])<<8
		c.b = b[head : len(b)-1]
		n := 0
		for ; len(c.b) > 0; n++ {
			text := next(&c)
			if c.bad || n == count && count != many {
				r.in.bad = true
				return
			}
			if !yield(text) {
				return
			}
		}
		if n != count && count != many {
			r.in.bad = true
		}
	}
}

// intSet reads a set of numbers: their size 4, how many 4, the numbers.
func (r *Reader) intSet(yield func(e *Element) bool) {
	c := cursor{b: r.text()}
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

// unpack returns the size bytes that were compressed by LZF. A byte below 32 is followed by one
// byte more than it says; any other begins a copy of what was unpacked before:
//
//	length-2 in 3 bits (7: add the next byte), distance-1 in 5 bits and the next byte
func (r *Reader) unpack(packed []byte, size uint64) []byte {
	const most = 264 // bytes that 3 of the packed ones can stand for
	if size == 0 || size > most*uint64(len(packed)) {
		r.in.bad = true
		return nil
	}
	if int64(size) > r.room {
		r.err = ErrTooLarge
		return nil
	}
	r.room -= int64(size)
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
		for n > 0 { // the copy may go on into what it has made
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
