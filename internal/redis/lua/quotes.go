package lua

import "strings"

// longBracket consumes an opening long bracket, such as "[==[", and returns its level. For a plain
// "[" it consumes one byte and returns false.
func (s *scanner) bracket() (level int, ok bool) {
	end := s.at + 1
	for end < len(s.source) && s.source[end] == '=' {
		end++
	}
	level = end - s.at - 1
	if end < len(s.source) && s.source[end] == '[' {
		s.at = end + 1
		return level, true
	}
	if level > 0 {
		s.at = end
		s.failNear("invalid long string delimiter", s.source[s.start:end])
	}
	s.at++
	return 0, false
}

// readLongString reads the rest of a long string or comment. Line breaks are normalized to "\n",
// and one directly after the opening bracket is dropped.
func (s *scanner) long(level int, what string) string {
	closing := "]" + strings.Repeat("=", level) + "]"
	if c := s.next(); c == '\n' || c == '\r' {
		s.newline()
	}
	var b strings.Builder
	for s.at < len(s.source) {
		rest := s.source[s.at:]
		if strings.HasPrefix(rest, closing) {
			s.at += len(closing)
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
		s.at++
	}
	s.failNear("unfinished long "+what, symEOF.String())
	return ""
}

// readString reads a quoted string.
func (s *scanner) quoted() token {
	quote := s.next()
	s.at++
	var b strings.Builder
	for !s.accept(quote) {
		if s.at == len(s.source) {
			s.failNear("unfinished string", symEOF.String())
		}
		c := s.source[s.at]
		if c == '\n' || c == '\r' {
			s.failNear("unfinished string", string(quote)+b.String())
		}
		s.at++
		if c == '\\' {
			s.escape(&b)
		} else {
			b.WriteByte(c)
		}
	}
	return token{symbol: symString, text: b.String()}
}

// readEscape reads the escape sequence after a backslash.
func (s *scanner) escape(b *strings.Builder) {
	const letters, codes = "abfnrtv", "\a\b\f\n\r\t\v"
	c := s.next()
	switch i := strings.IndexByte(letters, c); {
	case s.at == len(s.source): // readString reports the error
	case i >= 0:
		s.at++
		b.WriteByte(codes[i])
	case c == '\n' || c == '\r':
		s.newline()
		b.WriteByte('\n')
	case isDigit(c):
		code := s.decimal()
		if code > 255 {
			s.failNear("escape sequence too large", s.source[s.start:s.start+1]+b.String())
		}
		b.WriteByte(byte(code))
	default:
		s.at++
		b.WriteByte(c)
	}
}

// readDecimalEscape reads a character code of up to three digits.
func (s *scanner) decimal() int {
	code := 0
	for i := 0; i < 3 && isDigit(s.next()); i++ {
		code = code*10 + int(s.next()-'0')
		s.at++
	}
	return code
}
