// Package codec encodes the fields of log entries, peer frames and shared records, and decodes them
// from untrusted input. Integers are varints as in encoding/binary, and strings are
// length-prefixed.
package codec

import (
	"encoding/binary"
	"math/bits"
)

// AppendBytes appends b with a length prefix.
func AppendBytes[T ~[]byte | ~string](dst []byte, b T) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b)))
	return append(dst, b...)
}

// Len returns the size of n when encoded as a uvarint.
func Len(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

// BytesLen returns the encoded size of a length-prefixed string of n bytes.
func BytesLen(n int) int { return Len(uint64(n)) + n }

// Reader consumes fields from the front of Rest. Only Text allocates. After the first malformed
// field, Bad is true, Rest is empty, and all reads return zero values.
type Reader struct {
	Rest []byte
	Bad  bool
}

// Fail marks the input as malformed.
func (r *Reader) Fail() {
	r.Bad = true
	r.Rest = nil
}

// Done reports whether the input was well-formed and has been fully consumed.
func (r *Reader) Done() bool { return !r.Bad && len(r.Rest) == 0 }

// Uvarint reads a uvarint. Non-minimal encodings are treated as malformed, so that each value has
// exactly one encoding.
func (r *Reader) Uvarint() uint64 {
	if len(r.Rest) > 0 && r.Rest[0] < 0x80 {
		n := uint64(r.Rest[0])
		r.Rest = r.Rest[1:]
		return n
	}
	n, size := binary.Uvarint(r.Rest)
	if size <= 0 || size != Len(n) {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[size:]
	return n
}

// Int64 reads an integer that was encoded as uint64(n).
func (r *Reader) Int64() int64 { return int64(r.Uvarint()) }

// Fixed64 reads a little-endian uint64.
func (r *Reader) Fixed64() uint64 {
	if len(r.Rest) < 8 {
		r.Fail()
		return 0
	}
	n := binary.LittleEndian.Uint64(r.Rest)
	r.Rest = r.Rest[8:]
	return n
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.Rest) == 0 {
		r.Fail()
		return 0
	}
	b := r.Rest[0]
	r.Rest = r.Rest[1:]
	return b
}

// Count reads the length of a list whose elements take at least one byte each. A count that exceeds
// the remaining input is treated as malformed, to prevent huge allocations.
func (r *Reader) Count() int {
	n := r.Uvarint()
	if n > uint64(len(r.Rest)) {
		r.Fail()
		return 0
	}
	return int(n)
}

// Bytes reads a field written by AppendBytes. The result aliases Rest.
func (r *Reader) Bytes() []byte {
	n := r.Count()
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

// Text is like Bytes but returns a copy as a string.
func (r *Reader) Text() string { return string(r.Bytes()) }
