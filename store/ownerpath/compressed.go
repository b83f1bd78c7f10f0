package ownerpath

import (
	"hash/adler32"
	"hash/crc32"
)

// decompress returns the contents of the zlib or gzip data at the cursor, in buf if they fit.
// Nothing may follow the checksum, not even a second gzip member. A Rails entry is never empty.
func decompress(c *cursor, buf []byte, f format) []byte {
	var intact bool
	if f != formatGzip {
		zlibHeader(c)
		buf = inflate(c, buf)
		intact = !c.failed && c.bigEndian(4) == uint64(adler32.Checksum(buf))
	} else {
		gzipHeader(c)
		buf = inflate(c, buf)
		intact = c.littleEndian(4) == uint64(gzipChecksum(c, buf)) && c.littleEndian(4) == uint64(len(buf))
	}
	if !intact || c.remaining() > 0 || f == formatRails && len(buf) == 0 {
		c.fail()
	}
	return buf
}

// zlibHeader consumes the header of RFC 1950.
func zlibHeader(c *cursor) {
	const (
		mask = 0x8f20 // the method, a window above 32 KiB, and a preset dictionary
		want = 0x0800
	)
	if header := c.bigEndian(2); header&mask != want || header%31 != 0 {
		c.fail()
	}
}

// Flags in a gzip header.
const (
	gzipHeaderChecksum = 2 << iota
	gzipExtra
	gzipName
	gzipComment
	gzipReserved
)

// gzipHeader consumes the header of RFC 1952.
func gzipHeader(c *cursor) {
	magic, flags := c.bigEndian(3), c.next()
	if magic != 0x1f8b08 || flags >= gzipReserved {
		c.fail()
		return
	}
	c.take(opaque, 6) // the time, the compression level and the operating system
	if flags&gzipExtra != 0 {
		c.take(opaque, c.littleEndian(2))
	}
	if flags&gzipName != 0 {
		c.until(opaque, 0)
	}
	if flags&gzipComment != 0 {
		c.until(opaque, 0)
	}
	if flags&gzipHeaderChecksum != 0 {
		if sum := gzipChecksum(c, c.data[:c.pos]); c.littleEndian(2) != uint64(uint16(sum)) {
			c.fail()
		}
	}
}

// gzipChecksum is crc32.ChecksumIEEE, which would move b to the heap.
func gzipChecksum(c *cursor, b []byte) uint32 {
	const byteWork = 3
	if c.failed || !c.spend(byteWork*len(b)) {
		return 0
	}
	sum, table := ^uint32(0), crc32.IEEETable
	for _, x := range b {
		sum = table[byte(sum)^x] ^ sum>>8
	}
	return ^sum
}
