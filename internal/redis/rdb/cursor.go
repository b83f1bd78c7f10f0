package rdb

// cursor consumes bytes from b. Reading past the end marks the cursor as bad, after which all reads
// return zero values.
type cursor struct {
	b   []byte
	bad bool
}

func (c *cursor) take(n uint64) []byte {
	if c.bad || n > uint64(len(c.b)) {
		c.bad, c.b = true, nil
		return nil
	}
	taken := c.b[:n:n]
	c.b = c.b[n:]
	return taken
}

func (c *cursor) byte() byte {
	if b := c.take(1); b != nil {
		return b[0]
	}
	return 0
}

// uint reads a little-endian integer of up to 8 bytes.
func (c *cursor) uint(size uint64) uint64 {
	var n uint64
	for i, b := range c.take(size) {
		n |= uint64(b) << (8 * i)
	}
	return n
}

func (c *cursor) uint64() uint64 { return c.uint(8) }

// length reads a length as encoded by Writer.length.
func (c *cursor) length() uint64 {
	n, encoding := c.lengthOrEncoding()
	if encoding >= 0 {
		c.bad = true
		return 0
	}
	return n
}

// lengthOrEncoding reads either a length or the ID of a special string encoding. If it reads a
// length, the returned encoding is negative.
func (c *cursor) lengthOrEncoding() (n uint64, encoding int) {
	first := c.byte()
	switch first >> 6 {
	case 0:
		return uint64(first), -1
	case 1:
		return uint64(first&0x3f)<<8 | uint64(c.byte()), -1
	case 3:
		return 0, int(first & 0x3f)
	}
	size := uint64(4)
	switch first {
	case 0x80:
	case 0x81:
		size = 8
	default:
		c.bad = true
	}
	return bigEndian(c.take(size)), -1
}

// lengthSize returns the size of an encoded length, given its first byte.
func lengthSize(first byte) int {
	switch {
	case first>>6 == 1:
		return 1 + 1
	case first == 0x80:
		return 1 + 4
	case first == 0x81:
		return 1 + 8
	}
	return 1
}
