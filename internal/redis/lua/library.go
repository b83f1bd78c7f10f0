package lua

import "strings"

// MaxValues is how many arguments and results a Builtin can have together.
const MaxValues = 8000

// Member is a function of a library.
type Member struct {
	Name string
	Call Builtin
}

// Library returns a table with these functions, in their order of pairs.
func (s *State) Library(members ...Member) *Table {
	library := s.NewTable(0, len(members))
	for _, m := range members {
		library.SetField(m.Name, s.Func(m.Call))
	}
	return library
}

// Text returns a string with a copy of text, and charges for it. Because of the copy, a substring
// does not keep the whole of a large string in memory.
func (s *State) Text(text string) Value {
	s.Allocate(stringBytes + int64(len(text)))
	return s.paid(strings.Clone(text))
}

// Bytes returns a string with a copy of b, and charges for it.
func (s *State) Bytes(b []byte) Value {
	s.Allocate(stringBytes + int64(len(b)))
	return s.paid(string(b))
}

// own is Text without the copy, for a text that is not a substring.
func (s *State) own(text string) Value {
	s.Allocate(stringBytes + int64(len(text)))
	return s.paid(text)
}

// paid returns a string of the run for which Allocate has been called.
func (s *State) paid(bytes string) Value {
	return Value{head: &(&text{head{kind: KindString, mark: s.memory.epoch}, bytes}).head}
}

// ToNumber is v.ToNumber, and charges for it.
func (s *State) ToNumber(v Value) (n float64, ok bool) {
	n, ok = v.ToNumber()
	if v.Kind() == KindString {
		s.Spend(NumberWork(n, v.text().bytes))
	}
	return n, ok
}

// toText is v.ToText, and charges for it.
func (s *State) toText(v Value) (text string, ok bool) {
	if v.Kind() == KindNumber {
		s.Spend(TextWork)
	}
	return v.ToText()
}

// CText is what a function in C sees of a text: it ends at a zero byte.
func (s *State) CText(text string) string {
	text, _, _ = strings.Cut(text, "\x00")
	s.Spend(int64(len(text) / compareSpeed))
	return text
}

// Buffer makes a string piece by piece, and charges for each before it is there.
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

// AddBytes appends bytes, of which it keeps a copy.
func (b *Buffer) AddBytes(bytes ...byte) {
	b.reserve(len(bytes))
	b.text.Write(bytes)
}

// reserve makes room for n more bytes. They are charged twice because the capacity doubles.
func (b *Buffer) reserve(n int) {
	b.state.memory.buffered += 2 * int64(n)
	b.state.Allocate(2 * int64(n))
	b.text.Grow(n)
}

// Value returns the whole text as a string.
func (b *Buffer) Value() Value {
	b.state.Allocate(stringBytes)
	text := b.text.String()
	if b.text.Cap()-len(text) > len(text)/8+stringBytes/2 { // the spare capacity is not accounted for
		text = strings.Clone(text)
	}
	return b.state.paid(text)
}

// cInt is n as an int of C, which has 32 bits: some functions of Lua 5.1 take no more of a number.
func cInt(n int) int { return int(int32(n)) }

// index is object[key], with metamethods.
func (s *State) index(object, key Value) (Value, error) {
	for range maxChain {
		t := object.Table()
		if t != nil {
			if v := t.Get(key); !v.IsNil() || t.meta == nil {
				return v, nil
			}
		}
		method := s.event(object, eventIndex)
		switch {
		case method.Kind() == KindFunction:
			return s.first(method, object, key)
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
