package collection

import (
	"cmp"
	"math"
	"math/bits"
	"strconv"
)

// StreamID identifies an entry of a stream. IDs are ordered by Ms, then by Seq.
type StreamID struct{ Ms, Seq uint64 }

// MaxStreamID returns the greatest ID.
func MaxStreamID() StreamID { return StreamID{math.MaxUint64, math.MaxUint64} }

// Compare returns -1, 0 or 1 if id is less than, equal to or greater than o.
func (id StreamID) Compare(o StreamID) int {
	return cmp.Or(cmp.Compare(id.Ms, o.Ms), cmp.Compare(id.Seq, o.Seq))
}

// Less reports whether id is less than o.
func (id StreamID) Less(o StreamID) bool { return id.Compare(o) < 0 }

// IsZero reports whether id is 0-0, which no entry can have.
func (id StreamID) IsZero() bool { return id == StreamID{} }

// Next returns the least ID that is greater than id. ok is false if there is none.
func (id StreamID) Next() (next StreamID, ok bool) {
	seq, carry := bits.Add64(id.Seq, 1, 0)
	ms, overflow := bits.Add64(id.Ms, 0, carry)
	return StreamID{ms, seq}, overflow == 0
}

// Previous returns the greatest ID that is less than id. ok is false if there is none.
func (id StreamID) Previous() (previous StreamID, ok bool) {
	seq, borrow := bits.Sub64(id.Seq, 1, 0)
	ms, underflow := bits.Sub64(id.Ms, 0, borrow)
	return StreamID{ms, seq}, underflow == 0
}

// Append appends the ID in the form "ms-seq" to dst.
func (id StreamID) Append(dst []byte) []byte {
	return strconv.AppendUint(append(strconv.AppendUint(dst, id.Ms, 10), '-'), id.Seq, 10)
}

// String returns the ID in the form "ms-seq".
func (id StreamID) String() string { return string(id.Append(nil)) }

// In a record, each half of an ID is encoded as a byte count followed by that many big-endian
// bytes. The encoded IDs sort in the same order as the IDs.

// maxIDSize is the maximum size of an encoded ID.
const maxIDSize = 18

func (id StreamID) encode(dst []byte) []byte {
	for _, n := range [...]uint64{id.Ms, id.Seq} {
		size := (bits.Len64(n) + 7) / 8
		dst = append(dst, byte(size))
		for shift := 8 * (size - 1); shift >= 0; shift -= 8 {
			dst = append(dst, byte(n>>shift))
		}
	}
	return dst
}

func decodeID(b []byte) (id StreamID, rest []byte) {
	id.Ms, b = decodeHalf(b)
	id.Seq, b = decodeHalf(b)
	return id, b
}

func decodeHalf(b []byte) (n uint64, rest []byte) {
	end := 1 + int(b[0])
	for _, c := range b[1:end] {
		n = n<<8 | uint64(c)
	}
	return n, b[end:]
}
