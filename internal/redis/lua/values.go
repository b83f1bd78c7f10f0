package lua

import (
	"math"
	"sync/atomic"
	"unsafe"
)

// Kind is the type of a Lua value.
type Kind uint8

// Value kinds.
const (
	KindNil Kind = iota
	KindBoolean
	KindNumber
	KindString
	KindTable
	KindFunction
	KindThread
	KindUserdata
)

// String returns the type name, as reported by Lua's type function.
func (k Kind) String() string {
	names := [...]string{"nil", "boolean", "number", "string", "table", "function", "thread", "userdata"}
	return names[k]
}

// Value is a Lua value. The zero Value is nil. Values may be copied. Strings are immutable and may
// be shared between goroutines. Compare values with Equal, not with ==.
type Value struct {
	header *header // nil for Lua nil, &numberHeader for numbers, otherwise the object's header
	number float64 // 0 unless the value is a number
}

// header is the first field of every object.
type header struct {
	kind Kind
	// mark is the epoch of the last traversal that counted the object. It stays 0 for objects such
	// as constants and libraries, which do not belong to a run.
	mark uint16
	// hash is the object's hash as a table key. For a string it is the hash of the bytes, or 0
	// until that is computed. For other objects it is the object ID.
	hash uint32
}

type luaString struct {
	header
	bytes string
}

// userdata is an object that has only an identity and an optional metatable.
type userdata struct {
	header
	meta *Table
}

var (
	numberHeader = header{kind: KindNumber}
	trueHeader   = header{kind: KindBoolean, hash: 1}
	falseHeader  = header{kind: KindBoolean}
	null         = userdata{header: header{kind: KindUserdata}}
)

// Null is the NULL light userdata, which is distinct from nil.
var Null = Value{header: &null.header}

// Number returns n as a value.
func Number(n float64) Value { return Value{&numberHeader, n} }

// Bool returns b as a value.
func Bool(b bool) Value {
	if b {
		return Value{header: &trueHeader}
	}
	return Value{header: &falseHeader}
}

// String returns a constant string as a value. Its memory is not accounted for, so use
// State.NewString for strings that are computed during a run.
func String(s string) Value {
	return Value{header: &(&luaString{header{kind: KindString}, s}).header}
}

// TableValue returns t as a Value. A nil t becomes Lua nil.
func TableValue(t *Table) Value {
	if t == nil {
		return Value{}
	}
	return Value{header: &t.header}
}

// Kind returns the value's type.
func (v Value) Kind() Kind {
	if v.header == nil {
		return KindNil
	}
	return v.header.kind
}

// IsNil reports whether the value is nil.
func (v Value) IsNil() bool { return v.header == nil }

// Truthy reports whether the value is neither nil nor false.
func (v Value) Truthy() bool { return v.header != nil && v.header != &falseHeader }

// IsNumber reports whether the value is a number.
func (v Value) IsNumber() bool { return v.header == &numberHeader }

// Number returns the number, or 0 for other kinds. Use ToNumber to convert strings as well.
func (v Value) Number() float64 { return v.number }

// IsString reports whether the value is a string.
func (v Value) IsString() bool { return v.Kind() == KindString }

// Str returns the contents of a string, or "" for other kinds. Use ToString to convert numbers as
// well.
func (v Value) Str() string {
	if v.Kind() != KindString {
		return ""
	}
	return v.str().bytes
}

// Table returns the table, or nil for other kinds.
func (v Value) Table() *Table {
	if v.Kind() != KindTable {
		return nil
	}
	return v.table()
}

// ToNumber converts a number or a numeric string to a float64.
func (v Value) ToNumber() (n float64, ok bool) {
	if v.header == &numberHeader {
		return v.number, true
	}
	if v.Kind() != KindString {
		return 0, false
	}
	return ParseNumber(v.str().bytes)
}

// ToString converts a string or a number to a Go string.
func (v Value) ToString() (s string, ok bool) {
	switch v.Kind() {
	case KindString:
		return v.str().bytes, true
	case KindNumber:
		return FormatNumber(v.number), true
	default:
		return "", false
	}
}

// Equal reports whether the values are equal, like rawequal. NaN is not equal to anything.
func (v Value) Equal(other Value) bool {
	if v.header == other.header {
		return v.number == other.number
	}
	return v.Kind() == KindString && other.Kind() == KindString && v.str().bytes == other.str().bytes
}

// The following methods assume that v has the right kind. The header is an object's first field, so
// a pointer to it is also a pointer to the object.

func (v Value) str() *luaString     { return object[luaString](v) }
func (v Value) table() *Table       { return object[Table](v) }
func (v Value) function() *function { return object[function](v) }
func (v Value) thread() *thread     { return object[thread](v) }
func (v Value) userdata() *userdata { return object[userdata](v) }

func object[T any](v Value) *T {
	return (*T)(unsafe.Pointer(v.header)) //nolint:gosec // the kind has been checked
}

// hashCode returns the string's cached hash. Goroutines that share the string may race to fill the
// cache, but they all store the same value.
func (t *luaString) hashCode() uint32 {
	h := atomic.LoadUint32(&t.hash)
	if h == 0 {
		h = hashString(t.bytes)
		atomic.StoreUint32(&t.hash, h)
	}
	return h
}

// hashString is Lua 5.1's string hash, extended to cover every byte, as in Redis. The cost of
// creating a string includes hashing it once. Only the empty string hashes to 0, because 0 also
// means "not computed yet".
func hashString(s string) uint32 {
	h := uint32(len(s))
	for i := len(s); i > 0; i-- {
		h ^= h<<5 + h>>2 + uint32(s[i-1])
	}
	if h == 0 && s != "" {
		return 1
	}
	return h
}

// hashNumber is Lua 5.1's hash of a nonzero number: the sum of its 32-bit halves.
func hashNumber(n float64) uint32 {
	bits := math.Float64bits(n)
	return uint32(bits) + uint32(bits>>32)
}
