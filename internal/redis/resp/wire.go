package resp

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/holdfast/holdfast/internal/sys/codec"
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
		return codec.AppendBytes(dst, v.str)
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
		return 1 + codec.Len(uint64(v.num<<1)^uint64(v.num>>63)) // zigzag encoding
	case KindDouble:
		return 1 + 8
	case KindSimple, KindError, KindBulk, KindVerbatim, KindDecimal, KindBigNumber, KindFormatted:
		return 1 + codec.BytesLen(len(v.str))
	case KindArray, KindMap, KindSet, KindPairs, KindNestedMap, KindPush:
		size := 1 + codec.Len(uint64(v.Len()))
		for e := range v.All() {
			size += e.WireSize()
		}
		return size
	default:
		return 1
	}
}

// ErrMalformed means that the input is not a valid reply.
var ErrMalformed = errors.New("resp: malformed reply")

// MaxDepth is the maximum nesting depth of aggregates in the wire format. Command replies are only
// a few levels deep, but scripts may return deeper ones.
const MaxDepth = 128

// ParseWire decodes the value at the start of b and returns the number of bytes consumed, or
// ErrMalformed. Strings in the result alias b. Memory use is at most a constant multiple of len(b).
func ParseWire(b []byte) (v Value, n int, err error) {
	w := wireReader{codec.Reader{Rest: b}}
	v = w.value(0)
	if w.Bad {
		return None, 0, ErrMalformed
	}
	return v, len(b) - len(w.Rest), nil
}

// wireReader decodes values in the wire format.
type wireReader struct{ codec.Reader }

func (w *wireReader) fail() Value {
	w.Fail()
	return None
}

func (w *wireReader) value(depth int) Value {
	if depth > MaxDepth {
		return w.fail()
	}
	v := Value{kind: Kind(w.Byte())}
	switch v.kind {
	case KindNone, KindNull, KindNullArray:
	case KindInt, KindBool:
		zigzag := w.Uvarint()
		v.num = int64(zigzag>>1) ^ -int64(zigzag&1)
		if v.kind == KindBool && v.num&^1 != 0 {
			return w.fail()
		}
	case KindDouble:
		v.num = int64(bits.ReverseBytes64(w.Fixed64())) // big-endian IEEE 754 bits
	case KindSimple, KindError, KindBulk, KindVerbatim, KindDecimal, KindBigNumber, KindFormatted:
		v.str = w.Bytes()
	case KindArray, KindMap, KindSet, KindPairs, KindNestedMap, KindPush:
		v = aggregate(v.kind, w.elements(depth))
	default:
		return w.fail()
	}
	if w.Bad || (v.kind == KindMap || v.kind == KindPairs || v.kind == KindNestedMap) && v.elems.n%2 != 0 || v.kind == KindFormatted && len(v.str) < formatBytes {
		return w.fail()
	}
	return v
}

func (w *wireReader) elements(depth int) []Value {
	n := w.Count()
	list := make([]Value, 0, min(n, maxPrealloc))
	for range n {
		e := w.value(depth + 1)
		if w.Bad {
			return nil
		}
		list = append(list, e)
	}
	return list
}

// maxPrealloc caps the capacity allocated before the elements are read, because a Value is many
// times larger than its smallest encoding.
const maxPrealloc = 1024
