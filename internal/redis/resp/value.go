// Package resp holds reply values, their RESP2 and RESP3 encodings, the bounded reader of commands,
// and all error texts that clients see. It knows no command and no connection.
package resp

import (
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/tidwall/redcon"
)

// Kind is the type of a reply.
type Kind uint8

// The kinds of reply. RESP2 lacks some of them and gets the nearest type that it has.
const (
	KindNone      Kind = iota // no reply: the command has replied already, or never will
	KindSimple                // +text
	KindError                 // -CODE text
	KindInt                   // :n
	KindBulk                  // $len
	KindNull                  // $-1, in RESP3 _
	KindNullArray             // *-1, in RESP3 _
	KindArray                 // *n
	KindMap                   // %n, in RESP2 *2n
	KindSet                   // ~n, in RESP2 *n
	KindPush                  // >n, in RESP2 *n
	KindDouble                // ,f, in RESP2 a bulk string
	KindBool                  // #t or #f, in RESP2 :1 or :0
	KindVerbatim              // =len txt:, in RESP2 a bulk string
	KindDecimal               // ,text, in RESP2 a bulk string
	KindPairs                 // *n of *2 each, in RESP2 *2n
	KindBigNumber             // (digits, in RESP2 a bulk string
	KindFormatted             // =len fmt:, in RESP2 a bulk string without the format
)

// Value is one reply. It is immutable, cheap to copy, and safe for concurrent use. A bulk string
// aliases the bytes that it was made of, so these must not be changed.
type Value struct {
	kind Kind
	// num is the number of KindInt, KindBool (0 or 1) and KindDouble (its bits). For other kinds it
	// is Memory minus the length of str.
	num  int64
	str  []byte    // KindSimple, KindError, KindBulk, KindVerbatim, KindDecimal, KindBigNumber, KindFormatted
	many *elements // KindArray, KindSet, KindPush, KindMap
}

// elements are those of an aggregate reply. In a map and in pairs, keys and values alternate.
type elements struct {
	list []Value
	// made makes the elements if there is no list; there are n of them.
	made iter.Seq[Value]
	n    int
}

func aggregate(kind Kind, list []Value) Value {
	memory := valueBytes * int64(len(list))
	for i := range list {
		memory += list[i].Memory()
	}
	return Value{kind: kind, num: min(memory, unknownMemory), many: &elements{list: list, n: len(list)}}
}

const (
	// valueBytes is the size of a Value in a list.
	valueBytes = 48
	// unknownMemory is the Memory of a reply that may hold any amount.
	unknownMemory = 1 << 32
)

// Memory returns an upper bound of the bytes that stay allocated because of the reply. It takes
// constant time. Bytes that the reply shares with the store or with other replies are included
// unless AtMost has excluded them.
func (v Value) Memory() int64 {
	switch v.kind {
	case KindInt, KindBool, KindDouble:
		return 0
	default:
		return int64(len(v.str)) + v.num
	}
}

// Size returns the bytes of all strings in the reply, plus overhead for the reply and each nested one.
// Shared elements count each time that they occur. It stops counting once the size exceeds limit.
func (v Value) Size(overhead, limit int64) int64 {
	size := overhead + int64(len(v.str))
	if v.Len() == 0 {
		return size
	}
	for e := range v.All() {
		if size += e.Size(overhead, limit-size); size > limit {
			break
		}
	}
	return size
}

// AtMost returns the same reply with a Memory of at most n bytes. It is for callers that know how
// much was allocated to build the reply.
func (v Value) AtMost(n int64) Value {
	if v.Memory() > n {
		v.num = max(n, 0) - int64(len(v.str))
	}
	return v
}

// Made is an array, a map, a set or pairs whose elements are made when the reply is encoded, and
// again each time. So a long reply takes no memory before it is sent, and needs no lock if each
// reads what never changes. each yields exactly n elements. In a map and in pairs, keys and values
// alternate. The Memory of the result is unknown, and therefore large.
func Made(kind Kind, n int, each iter.Seq[Value]) Value {
	return Value{kind: kind, num: unknownMemory, many: &elements{made: each, n: n}}
}

// Replies that never change.
var (
	None      = Value{kind: KindNone}
	OK        = Simple("OK")
	Pong      = Simple("PONG")
	Queued    = Simple("QUEUED")
	Null      = Value{kind: KindNull}
	NullArray = Value{kind: KindNullArray}
	Zero      = Int(0)
	One       = Int(1)
	Empty     = Array()
)

// Simple is a simple string. text must not contain CR or LF.
func Simple(text string) Value { return Value{kind: KindSimple, str: []byte(text)} }

// Int is an integer reply.
func Int(n int64) Value { return Value{kind: KindInt, num: n} }

// Flag is an integer reply of 1 or 0.
func Flag(b bool) Value {
	if b {
		return One
	}
	return Zero
}

// Bulk is a bulk string that aliases b, or Null if b is nil.
func Bulk(b []byte) Value {
	if b == nil {
		return Null
	}
	return Value{kind: KindBulk, str: b}
}

// BulkString is a bulk string.
func BulkString(s string) Value { return Value{kind: KindBulk, str: []byte(s)} }

// BulkInt is a number as a bulk string, as Sentinel and CONFIG GET send numbers.
func BulkInt(n int64) Value { return Value{kind: KindBulk, str: strconv.AppendInt(nil, n, 10)} }

// Array is an array that owns values.
func Array(values ...Value) Value { return aggregate(KindArray, values) }

// Map is a map that owns values: key, value, key, value … in the order to send.
func Map(pairs ...Value) Value { return aggregate(KindMap, pairs) }

// Set is a set that owns values.
func Set(values ...Value) Value { return aggregate(KindSet, values) }

// Push is an out-of-band message that owns values.
func Push(values ...Value) Value { return aggregate(KindPush, values) }

// Double is a floating-point reply.
func Double(f float64) Value { return Value{kind: KindDouble, num: int64(math.Float64bits(f))} }

// Decimal is a floating-point reply that is sent as it is written in text, which it aliases.
func Decimal(text []byte) Value { return Value{kind: KindDecimal, str: text} }

// Bool is a boolean reply.
func Bool(b bool) Value {
	v := Value{kind: KindBool}
	if b {
		v.num = 1
	}
	return v
}

// Verbatim is a text that RESP3 clients may show as it is.
func Verbatim(text string) Value { return Value{kind: KindVerbatim, str: []byte(text)} }

// BigNumber is a number of any length. digits must not contain CR or LF.
func BigNumber(digits string) Value { return Value{kind: KindBigNumber, str: []byte(digits)} }

// Formatted is Verbatim for a text in another format. Of the format's name three bytes are sent.
func Formatted(format, text string) Value {
	return Value{kind: KindFormatted, str: []byte((format + "   ")[:formatBytes-1] + ":" + text)}
}

// formatBytes is the length of a format's name with its colon.
const formatBytes = 4

// Kind returns the type of the reply.
func (v Value) Kind() Kind { return v.kind }

// IsError reports whether the reply is an error.
func (v Value) IsError() bool { return v.kind == KindError }

// Int64 returns the number of an integer or boolean reply, and 0 for other kinds.
func (v Value) Int64() int64 {
	if v.kind != KindInt && v.kind != KindBool {
		return 0
	}
	return v.num
}

// Float64 returns the number of a double reply.
func (v Value) Float64() float64 { return math.Float64frombits(uint64(v.num)) }

// Bytes returns the bytes of a string or error reply. They alias the value.
func (v Value) Bytes() []byte { return v.str }

// Len is the number of elements of an aggregate reply.
func (v Value) Len() int {
	if v.many == nil {
		return 0
	}
	return v.many.n
}

// All are the elements of an aggregate reply: see Elems. Use it if the reply may be long.
func (v Value) All() iter.Seq[Value] {
	if v.many != nil && v.many.made != nil {
		return v.many.made
	}
	return slices.Values(v.Elems())
}

// Elems returns the elements of an aggregate reply. In a map and in pairs, keys and values
// alternate. They alias the value, unless it was Made.
func (v Value) Elems() []Value {
	switch {
	case v.many == nil:
		return nil
	case v.many.made != nil:
		return slices.Collect(v.many.made)
	}
	return v.many.list
}

// Append appends v to dst in the given protocol version, 2 or 3, and returns the extended slice.
func (v Value) Append(dst []byte, proto int) []byte {
	switch v.kind {
	case KindNone:
		return dst
	case KindSimple:
		dst = append(dst, '+')
		dst = append(dst, v.str...)
		return append(dst, '\r', '\n')
	case KindError:
		dst = append(dst, '-')
		dst = append(dst, v.str...)
		return append(dst, '\r', '\n')
	case KindInt:
		return redcon.AppendInt(dst, v.num)
	case KindBulk:
		return redcon.AppendBulk(dst, v.str)
	default:
		if proto >= 3 {
			return v.append3(dst)
		}
		return v.append2(dst)
	}
}

// append2 encodes the kinds that RESP2 lacks or encodes differently from RESP3.
func (v Value) append2(dst []byte) []byte {
	switch v.kind {
	case KindNull:
		return redcon.AppendNull(dst)
	case KindNullArray:
		return redcon.AppendArray(dst, -1)
	case KindBool:
		return redcon.AppendInt(dst, v.num)
	case KindDouble:
		return redcon.AppendBulk(dst, AppendDouble(nil, math.Float64frombits(uint64(v.num))))
	case KindVerbatim, KindDecimal, KindBigNumber:
		return redcon.AppendBulk(dst, v.str)
	case KindFormatted:
		return redcon.AppendBulk(dst, v.str[formatBytes:])
	default:
		return v.appendElems(v.AppendHead(dst, 2), 2)
	}
}

// append3 encodes the kinds that RESP3 added.
func (v Value) append3(dst []byte) []byte {
	switch v.kind {
	case KindNull, KindNullArray:
		return append(dst, "_\r\n"...)
	case KindBool:
		if v.num != 0 {
			return append(dst, "#t\r\n"...)
		}
		return append(dst, "#f\r\n"...)
	case KindDouble:
		dst = append(dst, ',')
		dst = AppendDouble(dst, math.Float64frombits(uint64(v.num)))
		return append(dst, '\r', '\n')
	case KindDecimal:
		dst = append(append(dst, ','), v.str...)
		return append(dst, '\r', '\n')
	case KindBigNumber:
		dst = append(append(dst, '('), v.str...)
		return append(dst, '\r', '\n')
	case KindFormatted:
		dst = strconv.AppendInt(append(dst, '='), int64(len(v.str)), 10)
		dst = append(append(dst, '\r', '\n'), v.str...)
		return append(dst, '\r', '\n')
	case KindVerbatim:
		dst = append(dst, '=')
		dst = strconv.AppendInt(dst, int64(len(v.str)+formatBytes), 10)
		dst = append(dst, "\r\ntxt:"...)
		dst = append(dst, v.str...)
		return append(dst, '\r', '\n')
	default:
		return v.appendElems(v.AppendHead(dst, 3), 3)
	}
}

// AppendHead appends what stands before the elements of an aggregate.
func (v Value) AppendHead(dst []byte, proto int) []byte {
	if proto < 3 {
		return redcon.AppendArray(dst, v.many.n)
	}
	mark, n := byte('*'), v.many.n
	switch v.kind {
	case KindMap:
		mark, n = '%', n/2
	case KindSet:
		mark = '~'
	case KindPush:
		mark = '>'
	case KindPairs:
		n /= 2
	default: // an array
	}
	return append(strconv.AppendInt(append(dst, mark), int64(n), 10), '\r', '\n')
}

// AppendMark appends what stands before element i of an aggregate: each of KindPairs is an array.
func (v Value) AppendMark(dst []byte, i, proto int) []byte {
	if v.kind == KindPairs && proto >= 3 && i%2 == 0 {
		dst = append(dst, "*2\r\n"...)
	}
	return dst
}

func (v Value) appendElems(dst []byte, proto int) []byte {
	if v.many.made == nil {
		for i, e := range v.many.list {
			dst = e.Append(v.AppendMark(dst, i, proto), proto)
		}
		return dst
	}
	i := 0
	for e := range v.many.made {
		dst = e.Append(v.AppendMark(dst, i, proto), proto)
		i++
	}
	return dst
}
