package lua

import "strings"

// longBracket consumes an opening long bracket, such as "[==[", and returns its level (the number
// of "=" signs). For a plain "[" it consumes one byte and returns false.
func (s *lexer) longBracket() (level int, ok bool) {
	end := s.pos + 1
	for end < len(s.source) && s.source[end] == '=' {
		end++
	}
	level = end - s.pos - 1
	if end < len(s.source) && s.source[end] == '[' {
		s.pos = end + 1
		return level, true
	}
	if level > 0 {
		s.pos = end
		s.failNear("invalid long string delimiter", s.source[s.start:end])
	}
	s.pos++
	return 0, false
}

// readLongString reads the rest of a long string or comment. It normalizes line breaks to "\n" and
// drops a line break that directly follows the opening bracket.
func (s *lexer) readLongString(level int, what string) string {
	closing := "]" + strings.Repeat("=", level) + "]"
	if c := s.peekByte(); c == '\n' || c == '\r' {
		s.newline()
	}
	var b strings.Builder
	for s.pos < len(s.source) {
		rest := s.source[s.pos:]
		if strings.HasPrefix(rest, closing) {
			s.pos += len(closing)
			return b.String()
		}
		switch {
		case rest[0] == '\n' || rest[0] == '\r':
			s.newline()
			b.WriteByte('\n')
			continue
		case level == 0 && strings.HasPrefix(rest, "[["):
			s.failNear("nesting of [[...]] is deprecated", "[")
		}
		b.WriteByte(rest[0])
		s.pos++
	}
	s.failNear("unfinished long "+what, tokEOF.String())
	return ""
}

func (s *lexer) readString() token {
	quote := s.peekByte()
	s.pos++
	var b strings.Builder
	for !s.accept(quote) {
		if s.pos == len(s.source) {
			s.failNear("unfinished string", tokEOF.String())
		}
		c := s.source[s.pos]
		if c == '\n' || c == '\r' {
			s.failNear("unfinished string", string(quote)+b.String())
		}
		s.pos++
		if c == '\\' {
			s.readEscape(&b)
		} else {
			b.WriteByte(c)
		}
	}
	return token{kind: tokString, text: b.String()}
}

func (s *lexer) readEscape(b *strings.Builder) {
	const letters, codes = "abfnrtv", "\a\b\f\n\r\t\v"
	c := s.peekByte()
	switch i := strings.IndexByte(letters, c); {
	case s.pos == len(s.source): // readString reports the error
	case i >= 0:
		s.pos++
		b.WriteByte(codes[i])
	case c == '\n' || c == '\r':
		s.newline()
		b.WriteByte('\n')
	case isDigit(c):
		code := s.readDecimalEscape()
		if code > 255 {
			s.failNear("escape sequence too large", s.source[s.start:s.start+1]+b.String())
		}
		b.WriteByte(byte(code))
	default:
		s.pos++
		b.WriteByte(c)
	}
}

// readDecimalEscape reads a character code of up to three digits.
func (s *lexer) readDecimalEscape() int {
	code := 0
	for i := 0; i < 3 && isDigit(s.peekByte()); i++ {
		code = code*10 + int(s.peekByte()-'0')
		s.pos++
	}
	return code
}
