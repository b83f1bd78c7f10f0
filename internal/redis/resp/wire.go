package resp

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
)

// Nodes forward replies to each other in the wire format below. Unlike RESP2, the format preserves
// the kind, so the client's node can encode the reply in the client's protocol version:
//
//	kind                         None Null NullArray
//	kind zigzag-varint           Int Bool
//	kind 8 bytes                 Double
//	kind length bytes            Simple Error Bulk Verbatim Decimal BigNumber Formatted
//	kind count elements          Array Map Set Pairs Push

// AppendWire appends v in the wire format.
func (v Value) AppendWire(dst []byte) []byte {
	dst = append(dst, byte(v.kind))
	switch v.kind {
	case KindInt, KindBool:
		return binary.AppendVarint(dst, v.num)
	case KindDouble:
		return binary.BigEndian.AppendUint64(dst, uint64(v.num)) // IEEE 754 bits
	case KindSimple, KindError, KindBulk, KindVerbatim, KindDecimal, KindBigNumber, KindFormatted:
		return append(binary.AppendUvarint(dst, uint64(len(v.str))), v.str...)
	case KindArray, KindMap, KindSet, KindPairs, KindNestedMap, KindPush:
		return v.appendWireElems(binary.AppendUvarint(dst, uint64(v.Len())))
	default: // no payload
		return dst
	}
}

// appendWireElems is separate from AppendWire so that other kinds do not allocate; see All.
func (v Value) appendWireElems(dst []byte) []byte {
	for e := range v.All() {
		dst = e.AppendWire(dst)
	}
	return dst
}

// WireSize returns the size of v in the wire format, in bytes.
func (v Value) WireSize() int {
	switch v.kind {
	case KindInt, KindBool:
		return 1 + uvarintSize(uint64(v.num<<1)^uint64(v.num>>63)) // zigzag encoding
	case KindDouble:
		return 1 + 8
	case KindSimple, KindError, KindBulk, KindVerbatim, KindDecimal, KindBigNumber, KindFormatted:
		return 1 + uvarintSize(uint64(len(v.str))) + len(v.str)
	case KindArray, KindMap, KindSet, KindPairs, KindNestedMap, KindPush:
		size := 1 + uvarintSize(uint64(v.Len()))
		for e := range v.All() {
			size += e.WireSize()
		}
		return size
	default:
		return 1
	}
}

func uvarintSize(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

// ErrMalformed means that the input is not a valid reply.
var ErrMalformed = errors.New("resp: malformed reply")

// MaxDepth is the maximum nesting depth of aggregates in the wire format. Command replies are only
// a few levels deep, but scripts may return deeper ones.
const MaxDepth = 128

// ParseWire decodes the value at the start of b and returns the number of bytes consumed, or
// ErrMalformed. Strings in the result alias b. Memory use is at most a constant multiple of len(b).
func ParseWire(b []byte) (v Value, n int, err error) {
	w := wireReader{b: b}
	v = w.value(0)
	if w.bad {
		return None, 0, ErrMalformed
	}
	return v, len(b) - len(w.b), nil
}

// wireReader decodes values from b. The first malformed value permanently marks the reader as bad.
type wireReader struct {
	b   []byte
	bad bool
}

func (w *wireReader) fail() Value {
	w.b, w.bad = nil, true
	return None
}

func (w *wireReader) value(depth int) Value {
	if len(w.b) == 0 || depth > MaxDepth {
		return w.fail()
	}
	v := Value{kind: Kind(w.b[0])}
	w.b = w.b[1:]
	switch v.kind {
	case KindNone, KindNull, KindNullArray:
	case KindInt, KindBool:
		v.num = w.varint()
		if v.kind == KindBool && v.num&^1 != 0 {
			return w.fail()
		}
	case KindDouble:
		if len(w.b) < 8 {
			return w.fail()
		}
		v.num = int64(binary.BigEndian.Uint64(w.b)) // IEEE 754 bits
		w.b = w.b[8:]
	case KindSimple, KindError, KindBulk, KindVerbatim, KindDecimal, KindBigNumber, KindFormatted:
		v.str = w.text()
	case KindArray, KindMap, KindSet, KindPairs, KindNestedMap, KindPush:
		v = aggregate(v.kind, w.elements(depth))
	default:
		return w.fail()
	}
	if w.bad || (v.kind == KindMap || v.kind == KindPairs || v.kind == KindNestedMap) && v.elems.n%2 != 0 || v.kind == KindFormatted && len(v.str) < formatBytes {
		return w.fail()
	}
	return v
}

func (w *wireReader) varint() int64 {
	n, size := binary.Varint(w.b)
	if size <= 0 {
		w.fail()
		return 0
	}
	w.b = w.b[size:]
	return n
}

// count reads a length or element count. Each item needs at least one byte, so the count cannot
// exceed the remaining input.
func (w *wireReader) count() int {
	n, size := binary.Uvarint(w.b)
	if size <= 0 || n > math.MaxInt32 || n > uint64(len(w.b)-size) {
		w.fail()
		return 0
	}
	w.b = w.b[size:]
	return int(n)
}

func (w *wireReader) text() []byte {
	n := w.count()
	s := w.b[:n:n]
	w.b = w.b[n:]
	return s
}

func (w *wireReader) elements(depth int) []Value {
	n := w.count()
	list := make([]Value, 0, min(n, maxPrealloc))
	for range n {
		e := w.value(depth + 1)
		if w.bad {
			return nil
		}
		list = append(list, e)
	}
	return list
}

// maxPrealloc caps the capacity allocated before the elements are read, because a Value is many
// times larger than its smallest encoding.
const maxPrealloc = 1024
