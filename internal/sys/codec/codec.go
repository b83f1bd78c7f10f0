// Package codec writes numbers and texts one behind the other, as entries of the log, frames between
// nodes and replicated records have them, and reads them from bytes that nobody vouches for. Numbers
// are varints as in encoding/binary; a text has its length in bytes before it.
package codec

import (
	"encoding/binary"
	"math/bits"
)

// AppendBytes appends the length of b and b itself.
func AppendBytes[T ~[]byte | ~string](dst []byte, b T) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b)))
	return append(dst, b...)
}

// Len is the number of bytes binary.AppendUvarint uses for n.
func Len(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

// BytesLen is the number of bytes AppendBytes uses for n bytes.
func BytesLen(n int) int { return Len(uint64(n)) + n }

// Reader takes fields from the beginning of Rest. It never reads past it and allocates no more than
// Text returns. After the first malformed field Bad is set, Rest is empty, and all values are zero.
type Reader struct {
	Rest []byte
	Bad  bool
}

// Fail makes the reader say that its bytes are malformed.
func (r *Reader) Fail() {
	r.Bad = true
	r.Rest = nil
}

// Done reports whether all bytes are read and none was malformed.
func (r *Reader) Done() bool { return !r.Bad && len(r.Rest) == 0 }

// Uvarint reads a number in its shortest form. A longer form is malformed, so that equal fields are
// equal bytes.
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

// Int64 reads a number that was appended as uint64(n).
func (r *Reader) Int64() int64 { return int64(r.Uvarint()) }

// Fixed64 reads eight bytes, the lowest first.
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

// Count reads how many elements of at least one byte each follow. More than there are bytes left is
// malformed, so that a count never leads to a large allocation.
func (r *Reader) Count() int {
	n := r.Uvarint()
	if n > uint64(len(r.Rest)) {
		r.Fail()
		return 0
	}
	return int(n)
}

// Bytes reads what AppendBytes has appended. The result aliases Rest.
func (r *Reader) Bytes() []byte {
	n := r.Count()
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

// Text is Bytes as a string of its own.
func (r *Reader) Text() string { return string(r.Bytes()) }
