package lua

import "strings"

// MaxValues limits the combined number of arguments and results of a Builtin.
const MaxValues = 8000

// Member is a named library function.
type Member struct {
	Name string
	Call Builtin
}

// Library returns a table of the given functions. The order of the arguments affects the table's
// iteration order.
func (s *State) Library(members ...Member) *Table {
	library := s.NewTable(0, len(members))
	for _, m := range members {
		library.SetField(m.Name, s.Func(m.Call))
	}
	return library
}

// NewString returns a string value and charges the run for it. It copies text, so that a substring
// does not keep a large string alive.
func (s *State) NewString(text string) Value {
	s.Allocate(stringBytes + int64(len(text)))
	return s.prepaidString(strings.Clone(text))
}

// NewStringFromBytes is like NewString for a byte slice.
func (s *State) NewStringFromBytes(b []byte) Value {
	s.Allocate(stringBytes + int64(len(b)))
	return s.prepaidString(string(b))
}

// adoptString is like NewString but does not copy text, which must not be a substring of a larger
// string.
func (s *State) adoptString(text string) Value {
	s.Allocate(stringBytes + int64(len(text)))
	return s.prepaidString(text)
}

// prepaidString returns a string value without charging for it. The caller must already have called
// Allocate.
func (s *State) prepaidString(bytes string) Value {
	return Value{header: &(&luaString{header{kind: KindString, mark: s.memory.epoch}, bytes}).header}
}

// ToNumber calls v.ToNumber and charges for the conversion.
func (s *State) ToNumber(v Value) (n float64, ok bool) {
	n, ok = v.ToNumber()
	if v.Kind() == KindString {
		s.Spend(NumberWork(n, v.str().bytes))
	}
	return n, ok
}

// toString calls v.ToString and charges for the conversion.
func (s *State) toString(v Value) (text string, ok bool) {
	if v.Kind() == KindNumber {
		s.Spend(FormatWork)
	}
	return v.ToString()
}

// CString truncates text at the first NUL byte, as a C function would.
func (s *State) CString(text string) string {
	text, _, _ = strings.Cut(text, "\x00")
	s.Spend(int64(len(text) / compareSpeed))
	return text
}

// Buffer builds a string incrementally, charging for each append before it allocates.
type Buffer struct {
	state *State
	text  strings.Builder
}

// Buffer returns an empty buffer.
func (s *State) Buffer() Buffer { return Buffer{state: s} }

// Add appends text.
func (b *Buffer) Add(text string) {
	b.reserve(len(text))
	b.text.WriteString(text)
}

// AddBytes appends bytes.
func (b *Buffer) AddBytes(bytes ...byte) {
	b.reserve(len(bytes))
	b.text.Write(bytes)
}

// reserve makes room for n more bytes. It charges for 2n bytes because the capacity doubles as the
// buffer grows.
func (b *Buffer) reserve(n int) {
	b.state.memory.buffered += 2 * int64(n)
	b.state.Allocate(2 * int64(n))
	b.text.Grow(n)
}

// Value returns the contents as a string value.
func (b *Buffer) Value() Value {
	b.state.Allocate(stringBytes)
	str := b.text.String()
	// Drop excess capacity, which is not accounted for.
	if b.text.Cap()-len(str) > len(str)/8+stringBytes/2 {
		str = strings.Clone(str)
	}
	return b.state.prepaidString(str)
}

// cInt truncates n to a 32-bit C int, as some Lua 5.1 functions do with their arguments.
func cInt(n int) int { return int(int32(n)) }

// index evaluates object[key], with metamethods.
func (s *State) index(object, key Value) (Value, error) {
	for range maxChain {
		t := object.Table()
		if t != nil {
			if v := t.Get(key); !v.IsNil() || t.meta == nil {
				return v, nil
			}
		}
		method := s.metamethod(object, eventIndex)
		switch {
		case method.Kind() == KindFunction:
			return s.callFirst(method, object, key)
		case method.IsNil() && t != nil:
			return Value{}, nil
		case method.IsNil():
			return Value{}, s.Errorf("attempt to index a %s value", object.Kind())
		}
		object = method
		s.Spend(hopWork)
	}
	return Value{}, s.Errorf("loop in gettable")
}
