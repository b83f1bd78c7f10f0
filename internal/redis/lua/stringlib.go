package lua

import (
	"math"
	"strings"
)

// StringLibrary returns the string library of Lua 5.1.
func (s *State) StringLibrary() *Table {
	library := s.Library(
		Member{"byte", stringByte}, Member{"char", stringChar}, Member{"dump", stringDump},
		Member{"find", stringFind}, Member{"format", stringFormat}, Member{"gfind", stringGmatch},
		Member{"gmatch", stringGmatch}, Member{"gsub", stringGsub}, Member{"len", stringLen},
		Member{"lower", stringLower}, Member{"match", stringMatch}, Member{"rep", stringRep},
		Member{"reverse", stringReverse}, Member{"sub", stringSub}, Member{"upper", stringUpper},
	)
	library.SetField("gfind", library.Field("gmatch")) // deprecated alias
	return library
}

// absIndex resolves a string position, which counts from the end if it is negative.
func absIndex(n, length int) int {
	if n < 0 {
		n += length + 1
	}
	return max(n, 0)
}

func stringByte(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	text := a.String(1)
	from := absIndex(a.IntegerOr(2, 1), len(text))
	to := absIndex(a.IntegerOr(3, from), len(text))
	from, to = max(from, 1), min(to, len(text))
	if a.Err != nil || from > to {
		return nil, a.Err
	}
	if len(args)+to-from+1 > MaxValues {
		return nil, s.Errorf("stack overflow (string slice too long)")
	}
	s.Allocate(int64(to-from) * slotBytes)
	codes := make([]Value, 0, to-from+1)
	for i := from; i <= to; i++ {
		codes = append(codes, Number(float64(text[i-1])))
	}
	return codes, nil
}

func stringChar(s *State, args []Value) ([]Value, error) {
	s.Spend(int64(len(args)) * elementWork)
	a := s.Arguments(args)
	b := s.Buffer()
	for i := range args {
		code := cInt(a.Integer(i + 1))
		if code != int(byte(code)) {
			a.Fail(i+1, "invalid value")
		}
		b.AddBytes(byte(code))
	}
	return s.Return(b.Value()), a.Err
}

// stringDump always fails, because scripts can neither dump nor load bytecode.
func stringDump(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	if a.Function(1); a.Err != nil {
		return nil, a.Err
	}
	return nil, s.Errorf("unable to dump given function")
}

func stringLen(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	return s.Return(Number(float64(len(a.String(1))))), a.Err
}

func stringLower(s *State, args []Value) ([]Value, error) {
	return mapBytes(s, args, func(text string, i int) byte {
		if c := text[i]; 'A' <= c && c <= 'Z' {
			return c | 0x20
		}
		return text[i]
	})
}

func stringUpper(s *State, args []Value) ([]Value, error) {
	return mapBytes(s, args, func(text string, i int) byte {
		if c := text[i]; 'a' <= c && c <= 'z' {
			return c &^ 0x20
		}
		return text[i]
	})
}

func stringReverse(s *State, args []Value) ([]Value, error) {
	return mapBytes(s, args, func(text string, i int) byte { return text[len(text)-1-i] })
}

// mapBytes returns a string of the same length as the first argument. Byte i of the result is
// at(text, i).
func mapBytes(s *State, args []Value, at func(text string, i int) byte) ([]Value, error) {
	a := s.Arguments(args)
	text := a.String(1)
	if a.Err != nil {
		return nil, a.Err
	}
	s.Spend(2 * int64(len(text)))
	bytes := make([]byte, len(text))
	for i := range bytes {
		bytes[i] = at(text, i)
	}
	return s.Return(s.NewStringFromBytes(bytes)), nil
}

func stringRep(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	text, times := a.String(1), max(cInt(a.Integer(2)), 0)
	if a.Err != nil {
		return nil, a.Err
	}
	s.Allocate(stringBytes + int64(len(text))*int64(times))
	return s.Return(s.prepaidString(strings.Repeat(text, times))), nil
}

func stringSub(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	text := a.String(1)
	from := max(absIndex(a.Integer(2), len(text)), 1)
	to := min(absIndex(a.IntegerOr(3, -1), len(text)), len(text))
	if a.Err != nil {
		return nil, a.Err
	}
	if from > to {
		return s.Return(s.NewString("")), nil
	}
	return s.Return(s.NewString(text[from-1 : to])), nil
}

func stringFind(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	text, pattern := a.String(1), a.String(2)
	start := min(max(absIndex(a.IntegerOr(3, 1), len(text))-1, 0), len(text))
	if a.Err != nil {
		return nil, a.Err
	}
	if a.Get(4).Truthy() || s.isPlain(pattern) {
		s.Spend(2 * int64(len(text)-start+len(pattern)))
		i := strings.Index(text[start:], pattern)
		if i < 0 {
			return s.Return(Value{}), nil
		}
		return s.Return(Number(float64(start+i+1)), Number(float64(start+i+len(pattern)))), nil
	}
	m := newAnchoredMatcher(s, text, pattern)
	from, end := m.find(start)
	if end == noMatch {
		return s.Return(Value{}), m.err
	}
	s.Return(Number(float64(from+1)), Number(float64(end)))
	if m.level > 0 {
		s.results = m.appendCaptures(s.results, from, end)
	}
	return s.results, m.err
}

func stringMatch(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	text, pattern := a.String(1), a.String(2)
	start := min(max(absIndex(a.IntegerOr(3, 1), len(text))-1, 0), len(text))
	if a.Err != nil {
		return nil, a.Err
	}
	m := newAnchoredMatcher(s, text, pattern)
	from, end := m.find(start)
	if end == noMatch {
		return s.Return(Value{}), m.err
	}
	s.results = m.appendCaptures(s.results[:0], from, end)
	return s.results, m.err
}

// isPlain reports whether pattern has no special characters before its first NUL byte.
func (s *State) isPlain(pattern string) bool {
	s.Spend(int64(len(pattern)))
	pattern, _, _ = strings.Cut(pattern, "\x00")
	return !strings.ContainsAny(pattern, "^$*+?.([%-")
}

func stringGmatch(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	text, pattern := a.String(1), a.String(2)
	if a.Err != nil {
		return nil, a.Err
	}
	next := 0
	return s.Return(s.Func(func(s *State, _ []Value) ([]Value, error) {
		m := newMatcher(s, text, pattern)
		from, end := m.find(next)
		if end == noMatch {
			return nil, m.err
		}
		if next = end; end == from {
			next++ // step past an empty match
		}
		s.results = m.appendCaptures(s.results[:0], from, end)
		return s.results, m.err
	}, a.Get(1), a.Get(2))), nil
}

func stringGsub(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	text, pattern, replacement := a.String(1), a.String(2), a.Get(3)
	limit := cInt(a.IntegerOr(4, min(len(text)+1, math.MaxInt32)))
	switch replacement.Kind() {
	case KindNumber:
		replacement = String(a.String(3))
	case KindString, KindFunction, KindTable:
	default:
		a.Fail(3, "string/function/table expected")
	}
	if a.Err != nil {
		return nil, a.Err
	}
	m, b := newAnchoredMatcher(s, text, pattern), s.Buffer()
	at, count := 0, 0
	for count < limit {
		end := m.matchAt(at)
		if end != noMatch {
			count++
			if err := m.replace(&b, replacement, at, end); err != nil {
				return nil, err
			}
		}
		if m.err != nil {
			return nil, m.err
		}
		if end > at {
			at = end
		} else if at < len(text) {
			b.AddBytes(text[at])
			at++
		} else {
			break
		}
		if m.anchored {
			break
		}
	}
	b.Add(text[at:])
	return s.Return(b.Value(), Number(float64(count))), nil
}

// replace appends the replacement for a match: the expanded string, or the result of the table
// lookup or function call. If that result is nil or false, the original text is kept.
func (m *matcher) replace(b *Buffer, replacement Value, start, end int) error {
	var result Value
	switch replacement.Kind() {
	case KindFunction:
		captures := m.appendCaptures(nil, start, end)
		if m.err == nil {
			result, m.err = m.state.callFirst(replacement, captures...)
		}
	case KindTable:
		capture := m.capture(0, start, end)
		if m.err == nil {
			result, m.err = m.state.index(replacement, capture)
		}
	default:
		return m.expand(b, replacement.Str(), start, end)
	}
	if m.err != nil {
		return m.err
	}
	if !result.Truthy() {
		b.Add(m.subject[start:end])
		return nil
	}
	text, ok := m.state.toString(result)
	if !ok {
		return m.state.Errorf("invalid replacement value (a %s)", result.Kind())
	}
	b.Add(text)
	return nil
}

// expand appends text, replacing %1 to %9 with the captures and %0 with the whole match.
func (m *matcher) expand(b *Buffer, text string, start, end int) error {
	for {
		plain, rest, found := strings.Cut(text, "%")
		b.Add(plain)
		if !found {
			return m.err
		}
		m.state.Spend(elementWork)
		if rest == "" {
			rest = "\x00" // after a trailing %, Lua 5.1 reads the terminating NUL
		}
		switch c := rest[0]; {
		case c < '0' || c > '9':
			b.AddBytes(c)
		case c == '0':
			b.Add(m.subject[start:end])
		default:
			capture, _ := m.capture(int(c-'1'), start, end).ToString()
			b.Add(capture)
		}
		text = rest[1:]
	}
}
