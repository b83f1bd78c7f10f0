// Package resp provides reply values, their RESP2 and RESP3 encodings, a command reader with
// bounded memory use, and all error texts that clients see. It is independent of commands and
// connections.
package resp

import (
	"iter"
	"math"
	"slices"
	"strconv"
	"unsafe"

	"github.com/tidwall/redcon"
)

// Kind is the type of a reply.
type Kind uint8

// Reply kinds, with their encodings. In RESP2, the RESP3-only kinds are encoded as the closest
// available type.
const (
	KindNone      Kind = iota // no reply: the command has already replied, or never will
	KindSimple                // "+text"
	KindError                 // "-CODE text"
	KindInt                   // ":n"
	KindBulk                  // "$len"
	KindNull                  // "$-1" in RESP2, "_" in RESP3
	KindNullArray             // "*-1" in RESP2, "_" in RESP3
	KindArray                 // "*n"
	KindMap                   // "%n" in RESP3, a flat array in RESP2
	KindSet                   // "~n" in RESP3, an array in RESP2
	KindPush                  // ">n" in RESP3, an array in RESP2
	KindDouble                // ",number" in RESP3, a bulk string in RESP2
	KindBool                  // "#t" or "#f" in RESP3, 1 or 0 in RESP2
	KindVerbatim              // "=len txt:" in RESP3, a bulk string in RESP2
	KindDecimal               // like KindDouble, but already formatted
	KindPairs                 // an array of two-element arrays in RESP3, a flat array in RESP2
	KindBigNumber             // "(digits" in RESP3, a bulk string in RESP2
	KindFormatted             // like KindVerbatim, with a custom format that RESP2 omits
	KindNestedMap             // "%n" in RESP3, an array of two-element arrays in RESP2
)

// Value is a reply. It is immutable, cheap to copy, and safe for concurrent use. A bulk string
// aliases the bytes it was created from, so they must not be modified.
type Value struct {
	kind    Kind
	counted bool // see Counted
	shared  bool // see Shared
	// num holds the value of KindInt, KindBool (0 or 1) and KindDouble (as IEEE 754 bits). For
	// other kinds it holds Memory() - len(str).
	num   int64
	str   []byte    // contents of errors and of the string-like kinds
	elems *elements // elements of the aggregate kinds
}

// elements holds an aggregate reply's elements. In maps and pairs, keys and values alternate.
type elements struct {
	list []Value
	// If lazy is not nil, it generates the n elements and list is unused.
	lazy iter.Seq[Value]
	n    int
}

func aggregate(kind Kind, list []Value) Value {
	memory, shared := valueBytes*int64(len(list)), false
	for i := range list {
		memory, shared = memory+list[i].Memory(), shared || list[i].shared
	}
	return Value{kind: kind, shared: shared, num: min(memory, unknownMemory), elems: &elements{list: list, n: len(list)}}
}

const (
	// valueBytes is the size of a Value in a slice.
	valueBytes = 48
	// unknownMemory is the value that Memory returns for a reply of unknown size.
	unknownMemory = 1 << 32
)

// Memory returns an upper bound on the number of bytes that the reply keeps alive, in constant
// time. The bound includes bytes shared with the store or with other replies, unless they were
// excluded with AtMost.
func (v Value) Memory() int64 {
	switch v.kind {
	case KindInt, KindBool, KindDouble:
		return 0
	default:
		return int64(len(v.str)) + v.num
	}
}

// Size returns the total length of all strings in the reply, plus the given overhead for the reply
// itself and for each nested element. Shared elements are counted each time they occur. Counting
// stops once the size exceeds limit.
func (v Value) Size(overhead, limit int64) int64 {
	if v.IsLazy() {
		return v.lazySize(overhead, limit)
	}
	size := overhead + int64(len(v.str))
	for _, e := range v.Elems() {
		if size += e.Size(overhead, limit-size); size > limit {
			break
		}
	}
	return size
}

func (v Value) lazySize(overhead, limit int64) int64 {
	size := overhead
	for e := range v.elems.lazy {
		if size += e.Size(overhead, limit-size); size > limit {
			break
		}
	}
	return size
}

// AtMost returns a copy of v for which Memory reports at most n bytes. It is intended for callers
// that know how much memory they allocated to build the reply.
func (v Value) AtMost(n int64) Value {
	if v.Memory() > n {
		v.num, v.shared = max(n, 0)-int64(len(v.str)), true
	}
	return v
}

// Shared reports whether the reply may keep alive bytes that AtMost has excluded from Memory.
func (v Value) Shared() bool { return v.shared }

// Lazy returns an array, map, set or pairs reply whose elements are generated each time it is
// encoded. A long reply therefore uses no memory until it is sent, and needs no lock if seq reads
// only immutable data. seq must yield exactly n elements, alternating keys and values for maps and
// pairs. The size of the reply is unknown, so Memory returns a very large number for it.
func Lazy(kind Kind, n int, seq iter.Seq[Value]) Value {
	return Value{kind: kind, num: unknownMemory, elems: &elements{lazy: seq, n: n}}
}

// Constant replies.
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

// Simple returns a simple string. text must not contain CR or LF.
func Simple(text string) Value { return Value{kind: KindSimple, str: []byte(text)} }

// Int returns an integer reply.
func Int(n int64) Value { return Value{kind: KindInt, num: n} }

// Flag returns the integer reply 1 if b is true, and 0 otherwise.
func Flag(b bool) Value {
	if b {
		return One
	}
	return Zero
}

// Bulk returns a bulk string that aliases b, or Null if b is nil.
func Bulk(b []byte) Value {
	if b == nil {
		return Null
	}
	return Value{kind: KindBulk, str: b}
}

// BulkString returns s as a bulk string. It does not copy s, so a name of any length can be
// returned for free.
func BulkString(s string) Value {
	if s == "" {
		return Value{kind: KindBulk, str: []byte{}}
	}
	return Value{kind: KindBulk, str: unsafe.Slice(unsafe.StringData(s), len(s))} //nolint:gosec // a Value is immutable
}

// BulkInt returns n as a bulk string, which is how Sentinel and CONFIG GET send numbers.
func BulkInt(n int64) Value { return Value{kind: KindBulk, str: strconv.AppendInt(nil, n, 10)} }

// BulkStrings returns one bulk string reply for each element of strs.
func BulkStrings(strs []string) []Value {
	list := make([]Value, len(strs))
	for i, s := range strs {
		list[i] = BulkString(s)
	}
	return list
}

// Array returns an array reply. It takes ownership of values.
func Array(values ...Value) Value { return aggregate(KindArray, values) }

// ArrayOf returns an array with the reply for each item.
func ArrayOf[T any](items []T, reply func(item T) Value) Value {
	list := make([]Value, len(items))
	for i := range items {
		list[i] = reply(items[i])
	}
	return Array(list...)
}

// Map returns a map reply of alternating keys and values, in order. It takes ownership of pairs.
func Map(pairs ...Value) Value { return aggregate(KindMap, pairs) }

// NestedMap is like Map, but in RESP2 each key and its value form a nested array.
func NestedMap(pairs ...Value) Value { return aggregate(KindNestedMap, pairs) }

// Set returns a set reply. It takes ownership of values.
func Set(values ...Value) Value { return aggregate(KindSet, values) }

// Push returns an out-of-band message. It takes ownership of values.
func Push(values ...Value) Value { return aggregate(KindPush, values) }

// Double returns a floating-point reply.
func Double(f float64) Value { return Value{kind: KindDouble, num: int64(math.Float64bits(f))} }

// Decimal returns a floating-point reply that is already formatted. It aliases text.
func Decimal(text []byte) Value { return Value{kind: KindDecimal, str: text} }

// Bool returns a boolean reply.
func Bool(b bool) Value {
	v := Value{kind: KindBool}
	if b {
		v.num = 1
	}
	return v
}

// Verbatim returns a plain-text string that RESP3 clients may display without escaping.
func Verbatim(text string) Value { return Value{kind: KindVerbatim, str: []byte(text)} }

// BigNumber returns an arbitrary-precision integer. digits must not contain CR or LF.
func BigNumber(digits string) Value { return Value{kind: KindBigNumber, str: []byte(digits)} }

// Formatted is like Verbatim but takes a format name, which is padded or truncated to three bytes.
func Formatted(format, text string) Value {
	return Value{kind: KindFormatted, str: []byte((format + "   ")[:formatBytes-1] + ":" + text)}
}

// formatBytes is the length of a format name, including the colon.
const formatBytes = 4

// Kind returns the type of the reply.
func (v Value) Kind() Kind { return v.kind }

// IsError reports whether the reply is an error.
func (v Value) IsError() bool { return v.kind == KindError }

// Int64 returns the value of an integer or boolean reply, and 0 for other kinds.
func (v Value) Int64() int64 {
	if v.kind != KindInt && v.kind != KindBool {
		return 0
	}
	return v.num
}

// Float64 returns the value of a double reply.
func (v Value) Float64() float64 { return math.Float64frombits(uint64(v.num)) }

// Bytes returns the contents of a string or error reply. The result aliases v.
func (v Value) Bytes() []byte { return v.str }

// Len returns the number of elements in an aggregate reply.
func (v Value) Len() int {
	if v.elems == nil {
		return 0
	}
	return v.elems.n
}

// IsLazy reports whether v was created by Lazy.
func (v Value) IsLazy() bool { return v.elems != nil && v.elems.lazy != nil }

// All iterates over the elements of an aggregate reply. Prefer it to Elems for long replies.
//
// A loop over All allocates, and moves the variables that it assigns to the heap even on calls that
// never reach the loop. Hot paths therefore use Elems unless the reply is lazy, and keep the loop
// in a separate function.
func (v Value) All() iter.Seq[Value] {
	if v.IsLazy() {
		return v.elems.lazy
	}
	return slices.Values(v.Elems())
}

// Elems returns the elements of an aggregate reply. In maps and pairs, keys and values alternate.
// The result aliases v unless v was created by Lazy.
func (v Value) Elems() []Value {
	switch {
	case v.elems == nil:
		return nil
	case v.elems.lazy != nil:
		return slices.Collect(v.elems.lazy)
	}
	return v.elems.list
}

// Field returns the value that follows name in a reply of alternating names and values, such as a
// map in either protocol. It returns Null if there is no such field, and takes linear time.
func (v Value) Field(name string) Value {
	for list := v.Elems(); len(list) > 1; list = list[2:] {
		if string(list[0].Bytes()) == name {
			return list[1]
		}
	}
	return Null
}

// Append appends v to dst in the given protocol version, 2 or 3, and returns the extended slice.
func (v Value) Append(dst []byte, proto int) []byte {
	switch v.kind {
	case KindNone:
		return dst
	case KindSimple:
		return v.appendLine(append(dst, '+'))
	case KindError:
		return v.appendLine(append(dst, '-'))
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

// append2 appends the RESP2 encoding of a kind that RESP2 lacks or encodes differently from RESP3.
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
		return v.appendElems(v.AppendHeader(dst, 2), 2)
	}
}

// append3 appends the RESP3 encoding of a kind that was added in RESP3.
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
		return v.appendLine(append(dst, ','))
	case KindBigNumber:
		return v.appendLine(append(dst, '('))
	case KindFormatted:
		dst = strconv.AppendInt(append(dst, '='), int64(len(v.str)), 10)
		return v.appendLine(append(dst, '\r', '\n'))
	case KindVerbatim:
		dst = append(dst, '=')
		dst = strconv.AppendInt(dst, int64(len(v.str)+formatBytes), 10)
		return v.appendLine(append(dst, "\r\ntxt:"...))
	default:
		return v.appendElems(v.AppendHeader(dst, 3), 3)
	}
}

// AppendHeader appends the header of an aggregate reply.
func (v Value) AppendHeader(dst []byte, proto int) []byte {
	mark, n := byte('*'), v.elems.n
	if proto < 3 {
		if v.kind == KindNestedMap {
			n /= 2
		}
		return redcon.AppendArray(dst, n)
	}
	switch v.kind {
	case KindMap, KindNestedMap:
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

// AppendMessage appends a Pub/Sub message: a push of bulk strings that consists of names followed
// by payload. It is equivalent to building the reply with Push, but does not allocate.
func AppendMessage(dst []byte, proto int, names []string, payload []byte) []byte {
	dst = Value{kind: KindPush, elems: &elements{n: len(names) + 1}}.AppendHeader(dst, proto)
	for _, name := range names {
		dst = redcon.AppendBulkString(dst, name)
	}
	return redcon.AppendBulk(dst, payload)
}

// AppendElemPrefix appends any prefix that element i of an aggregate needs, which is the header of
// a nested array for KindPairs in RESP3 and for KindNestedMap in RESP2.
func (v Value) AppendElemPrefix(dst []byte, i, proto int) []byte {
	if (v.kind == KindPairs && proto >= 3 || v.kind == KindNestedMap && proto < 3) && i%2 == 0 {
		dst = append(dst, "*2\r\n"...)
	}
	return dst
}

func (v Value) appendElems(dst []byte, proto int) []byte {
	if v.IsLazy() {
		return v.appendLazy(dst, proto)
	}
	for i, e := range v.elems.list {
		dst = e.Append(v.AppendElemPrefix(dst, i, proto), proto)
	}
	return dst
}

func (v Value) appendLazy(dst []byte, proto int) []byte {
	i := 0
	for e := range v.elems.lazy {
		dst = e.Append(v.AppendElemPrefix(dst, i, proto), proto)
		i++
	}
	return dst
}

// appendLine appends v's text and a line break.
func (v Value) appendLine(dst []byte) []byte { return append(append(dst, v.str...), '\r', '\n') }
