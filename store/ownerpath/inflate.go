package ownerpath

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
)

// Costs of decompression. See readWork.
const (
	inflateWork = 512  // one stream
	tablesWork  = 4096 // the codes of one dynamic block
	symbolWork  = 8    // one code of up to fastBits
	outputWork  = 2    // one byte that is copied
)

// An inflater decodes DEFLATE (RFC 1951). It replaces compress/flate, whose allocations and whose
// progress before an error are not specified, and therefore cannot determine the work.
type inflater struct {
	*cursor
	out      []byte
	bits     uint64 // the next bits of the input, starting with the lowest
	buffered int    // the number of those bits; negative after reading past the end
}

// inflate consumes a stream and returns its contents, in buf if they fit.
func inflate(c *cursor, buf []byte) []byte {
	f := inflater{cursor: c, out: buf[:0]}
	c.spend(inflateWork)
	for last := false; !last && c.spend(2*tokenWork); {
		last = f.read(1) == 1
		switch f.read(2) {
		case 0:
			f.stored()
		case 1:
			f.block(fixedLiterals, fixedDistances)
		case 2:
			f.dynamic()
		default:
			c.fail()
		}
	}
	f.align()
	return f.out
}

// refill buffers at least 56 bits, or the rest of the input.
func (f *inflater) refill() {
	if f.buffered < 0 {
		f.fail()
		return
	}
	if f.remaining() >= 8 {
		// The bits of a byte that does not fit are added again by the next call.
		f.bits |= binary.LittleEndian.Uint64(f.data[f.pos:]) << f.buffered
		f.pos += (63 - f.buffered) / 8
		f.buffered |= 56
		return
	}
	for ; f.buffered < 56 && f.remaining() > 0; f.buffered += 8 {
		f.bits |= uint64(f.next()) << f.buffered
	}
}

// read consumes a number of n bits, at most 16.
func (f *inflater) read(n int) int {
	if f.buffered < n {
		f.refill()
	}
	v := int(f.bits & (1<<(n&63) - 1))
	f.drop(n)
	return v
}

func (f *inflater) drop(n int) {
	f.bits >>= n & 63
	f.buffered -= n
}

// align discards the rest of the current byte and returns the buffered bytes to the cursor.
func (f *inflater) align() {
	if f.buffered < 0 {
		f.fail()
		return
	}
	f.pos -= f.buffered / 8
	f.bits, f.buffered = 0, 0
}

// extend adds n bytes to the output, unless that exceeds the limit.
func (f *inflater) extend(n int) bool {
	size := len(f.out) + n
	if size > cap(f.out) && !f.grow(size) {
		return false
	}
	f.out = f.out[:size]
	return true
}

// grow doubles the capacity explicitly, like list.push.
func (f *inflater) grow(size int) bool {
	if size > math.MaxInt32/2 {
		f.fail()
	}
	capacity := 1 << bits.Len(uint(size-1))
	if f.failed || !f.spend(capacity) {
		return false
	}
	grown := make([]byte, len(f.out), capacity)
	copy(grown, f.out)
	f.out = grown
	return true
}

func (f *inflater) stored() {
	f.align()
	n := f.littleEndian(2)
	if f.littleEndian(2) != n^0xffff {
		f.fail()
	}
	b, start := f.bytes(f.take(text, n)), len(f.out)
	if f.spend(outputWork*len(b)) && f.extend(len(b)) {
		copy(f.out[start:], b)
	}
}

// The alphabets. Each has two more symbols in the fixed codes, which must not occur.
const (
	endOfBlock   = 256
	maxLiterals  = 286
	maxDistances = 30
)

// block decodes symbols up to the end of a block.
func (f *inflater) block(literals, distances *huffman) {
	for f.spend(symbolWork) {
		switch symbol := f.symbol(literals); {
		case symbol < endOfBlock:
			if f.extend(1) {
				f.out[len(f.out)-1] = byte(symbol)
			}
		case symbol == endOfBlock:
			return
		case symbol < maxLiterals:
			length := 258
			if symbol < maxLiterals-1 {
				length = 3 + f.ranged(symbol-endOfBlock-1, 2)
			}
			f.repeat(length, f.symbol(distances))
		default:
			f.fail()
		}
	}
}

// ranged consumes the extra bits of a length or distance symbol, and returns the offset from the
// smallest value. The ranges double in size after every group of 1<<group symbols but the first.
func (f *inflater) ranged(symbol, group int) int {
	extra := max(symbol>>group-1, 0)
	return (symbol-extra<<group)<<extra + f.read(extra)
}

// repeat appends length bytes of earlier output.
func (f *inflater) repeat(length, distanceSymbol int) {
	if distanceSymbol >= maxDistances {
		f.fail()
		return
	}
	to := len(f.out)
	from := to - 1 - f.ranged(distanceSymbol, 1)
	if from < 0 {
		f.fail()
	}
	if f.spend(3*symbolWork+outputWork*length) && f.extend(length) {
		for to < len(f.out) {
			to += copy(f.out[to:], f.out[from:to])
		}
	}
}

// lengthOrder lists the symbols of the code length alphabet in the order of a block's header.
var lengthOrder = [...]uint8{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}

// dynamic decodes a block that defines its own codes.
func (f *inflater) dynamic() {
	literalCount, distanceCount, n := 257+f.read(5), 1+f.read(5), 4+f.read(4)
	if literalCount > maxLiterals || distanceCount > maxDistances || !f.spend(tablesWork) {
		f.fail()
		return
	}
	var lengths [maxLiterals + maxDistances]uint8
	for _, symbol := range lengthOrder[:n] {
		lengths[symbol] = uint8(f.read(3))
	}
	var header, literals, distances huffman
	all := lengths[:literalCount+distanceCount]
	if header.build(lengths[:len(lengthOrder)]) && f.codeLengths(&header, all) &&
		literals.build(all[:literalCount]) && distances.build(all[literalCount:]) {
		f.block(&literals, &distances)
	} else {
		f.fail()
	}
}

// codeLengths fills lengths from their run-length encoding, and reports whether it was valid.
func (f *inflater) codeLengths(h *huffman, lengths []uint8) bool {
	for i := 0; i < len(lengths) && f.spend(symbolWork); {
		length, run := uint8(0), 1
		switch symbol := f.symbol(h); {
		case symbol < 16:
			length = uint8(symbol)
		case symbol == 16 && i > 0:
			length, run = lengths[i-1], 3+f.read(2)
		case symbol == 17:
			run = 3 + f.read(3)
		case symbol == 18:
			run = 11 + f.read(7)
		default:
			return false
		}
		if i+run > len(lengths) {
			return false
		}
		for ; run > 0; i, run = i+1, run-1 {
			lengths[i] = length
		}
	}
	return !f.failed
}

const (
	maxCodeBits = 15
	fastBits    = 9
	noSymbol    = maxLiterals + 2 // in no alphabet
)

// A huffman is a canonical prefix code: the codes of each length are consecutive numbers.
type huffman struct {
	fast    [1 << fastBits]uint16   // symbol<<4 | length by the next bits, or 0 for a longer code
	counts  [maxCodeBits + 1]uint16 // by length
	symbols [noSymbol]uint16        // in the order of their codes
}

var (
	fixedLiterals = fixedCode(slices.Concat(
		bytes.Repeat([]byte{8}, 144), bytes.Repeat([]byte{9}, 112),
		bytes.Repeat([]byte{7}, 24), bytes.Repeat([]byte{8}, 8)))
	fixedDistances = fixedCode(bytes.Repeat([]byte{5}, 32))
)

func fixedCode(lengths []uint8) *huffman {
	h := new(huffman)
	h.build(lengths)
	return h
}

// build fills an empty h from the code length of each symbol. It reports whether the code is
// complete, or is one of the two exceptions: no code at all, or a single code of one bit.
func (h *huffman) build(lengths []uint8) bool {
	for _, n := range lengths {
		if n != 0 {
			h.counts[n]++
		}
	}
	var codes, ranks [maxCodeBits + 1]int // of the next symbol of each length
	end, used := 0, 0
	for n := 1; n <= maxCodeBits; n++ {
		codes[n], ranks[n] = 2*end, used
		end, used = 2*end+int(h.counts[n]), used+int(h.counts[n])
	}
	if end != 1<<maxCodeBits && used != 0 && (used != 1 || h.counts[1] != 1) {
		return false
	}
	for symbol, n := range lengths {
		if n == 0 {
			continue
		}
		h.symbols[ranks[n]] = uint16(symbol)
		// A code is packed starting with its highest bit.
		for i := int(bits.Reverse16(uint16(codes[n])) >> (16 - n)); n <= fastBits && i < len(h.fast); i += 1 << n {
			h.fast[i] = uint16(symbol)<<4 | uint16(n)
		}
		codes[n]++
		ranks[n]++
	}
	return true
}

// symbol consumes a code. The result is noSymbol if the code is not assigned.
func (f *inflater) symbol(h *huffman) int {
	if f.buffered < maxCodeBits {
		f.refill()
	}
	if entry := int(h.fast[f.bits%(1<<fastBits)]); entry != 0 {
		f.drop(entry & 15)
		return entry >> 4
	}
	f.spend(2 * tokenWork)
	index, rank := 0, 0 // the code among those of length n, and the first of them in h.symbols
	for n := 1; n <= maxCodeBits; n++ {
		index = 2*index + int(f.bits>>(n-1)&1)
		count := int(h.counts[n])
		if index < count {
			f.drop(n)
			return int(h.symbols[rank+index])
		}
		index, rank = index-count, rank+count
	}
	return noSymbol
}
