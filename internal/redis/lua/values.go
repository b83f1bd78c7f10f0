package lua

import (
	"math"
	"sync/atomic"
	"unsafe"
)

// Kind is the type of a Lua value.
type Kind uint8

// The kinds of values.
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

// String returns the name that Lua's function type gives.
func (k Kind) String() string {
	names := [...]string{"nil", "boolean", "number", "string", "table", "function", "thread", "userdata"}
	return names[k]
}

// Value is a Lua value. The zero Value is nil. Values can be copied; those of strings never change
// and may be shared by goroutines. Compare values with Equal, not with ==.
type Value struct {
	head   *head   // nil for nil; &numberHead for numbers; otherwise the beginning of the object
	number float64 // 0 unless it is a number
}

// head is what every object begins with. Value.head points to it.
type head struct {
	kind Kind
	// mark is the epoch of the last traversal that has counted the object. It is 0 for objects that
	// do not belong to a run, such as constants and libraries, and these are never marked.
	mark uint16
	// hash places the object in tables. For a string it is the hash of its bytes, or 0 while that is
	// not known. For other objects it is the number of the object's creation.
	hash uint32
}

// text is a string as an object.
type text struct {
	head
	bytes string
}

// userdata is an object that only has an identity, and perhaps a metatable.
type userdata struct {
	head
	meta *Table
}

var (
	numberHead = head{kind: KindNumber}
	trueHead   = head{kind: KindBoolean, hash: 1}
	falseHead  = head{kind: KindBoolean}
	null       = userdata{head: head{kind: KindUserdata}}
)

// Null is the null pointer as a value, which is unequal to nil. Its type is "userdata".
var Null = Value{head: &null.head}

// Number returns n as a value.
func Number(n float64) Value { return Value{&numberHead, n} }

// Bool returns b as a value.
func Bool(b bool) Value {
	if b {
		return Value{head: &trueHead}
	}
	return Value{head: &falseHead}
}

// String returns a constant string as a value. It is not accounted for: use State.Text for strings
// that are computed during a run.
func String(s string) Value {
	return Value{head: &(&text{head{kind: KindString}, s}).head}
}

// Of returns t as a value. It is nil if t is nil.
func Of(t *Table) Value {
	if t == nil {
		return Value{}
	}
	return Value{head: &t.head}
}

// Kind returns the value's type.
func (v Value) Kind() Kind {
	if v.head == nil {
		return KindNil
	}
	return v.head.kind
}

// IsNil reports whether the value is nil.
func (v Value) IsNil() bool { return v.head == nil }

// Truth is the value as a condition: false for nil and false, true for all others.
func (v Value) Truth() bool { return v.head != nil && v.head != &falseHead }

// IsNumber reports whether the value is a number.
func (v Value) IsNumber() bool { return v.head == &numberHead }

// Number returns the number, or 0 for other kinds. ToNumber also converts strings.
func (v Value) Number() float64 { return v.number }

// IsString reports whether the value is a string.
func (v Value) IsString() bool { return v.Kind() == KindString }

// Text returns the bytes of a string, or "" for other kinds. ToText also converts numbers.
func (v Value) Text() string {
	if v.Kind() != KindString {
		return ""
	}
	return v.text().bytes
}

// Table returns the table, or nil for other kinds.
func (v Value) Table() *Table {
	if v.Kind() != KindTable {
		return nil
	}
	return v.table()
}

// ToNumber converts numbers, and strings that are one.
func (v Value) ToNumber() (n float64, ok bool) {
	if v.head == &numberHead {
		return v.number, true
	}
	if v.Kind() != KindString {
		return 0, false
	}
	return ParseNumber(v.text().bytes)
}

// ToText converts strings and numbers.
func (v Value) ToText() (s string, ok bool) {
	switch v.Kind() {
	case KindString:
		return v.text().bytes, true
	case KindNumber:
		return NumberText(v.number), true
	default:
		return "", false
	}
}

// Equal reports whether the values are the same for Lua, without metamethods. NaN equals nothing.
func (v Value) Equal(other Value) bool {
	if v.head == other.head {
		return v.number == other.number
	}
	return v.Kind() == KindString && other.Kind() == KindString && v.text().bytes == other.text().bytes
}

// The methods below take a value of the right kind for granted. An object begins with its head, so
// a pointer to the head is one to the object.

func (v Value) text() *text         { return object[text](v) }
func (v Value) table() *Table       { return object[Table](v) }
func (v Value) function() *function { return object[function](v) }
func (v Value) thread() *thread     { return object[thread](v) }
func (v Value) userdata() *userdata { return object[userdata](v) }

func object[T any](v Value) *T {
	return (*T)(unsafe.Pointer(v.head)) //nolint:gosec // the kind has been checked
}

// digest returns the string's hash. Strings are shared by goroutines, and all of them would store
// the same.
func (t *text) digest() uint32 {
	h := atomic.LoadUint32(&t.hash)
	if h == 0 {
		h = hashText(t.bytes)
		atomic.StoreUint32(&t.hash, h)
	}
	return h
}

// hashText is the hash of a string in Redis's Lua: that of Lua 5.1, but always of all bytes. Making a
// string costs as much work, so hashing is paid, once: only the empty string has the hash 0, which stands
// for one that is not known.
func hashText(s string) uint32 {
	h := uint32(len(s))
	for i := len(s); i > 0; i-- {
		h ^= h<<5 + h>>2 + uint32(s[i-1])
	}
	if h == 0 && s != "" {
		return 1
	}
	return h
}

// hashNumber is Lua 5.1's hash of a number other than 0: the sum of its halves.
func hashNumber(n float64) uint32 {
	bits := math.Float64bits(n)
	return uint32(bits) + uint32(bits>>32)
}
