package lua

import (
	"fmt"
	"strconv"
	"strings"
)

// tokenKind is the type of a token. Single-character tokens use their character code.
type tokenKind int

const (
	tokAnd tokenKind = iota + 257
	tokBreak
	tokDo
	tokElse
	tokElseif
	tokEnd
	tokFalse
	tokFor
	tokFunction
	tokIf
	tokIn
	tokLocal
	tokNil
	tokNot
	tokOr
	tokRepeat
	tokReturn
	tokThen
	tokTrue
	tokUntil
	tokWhile
	tokConcat
	tokDots
	tokEqual
	tokGreaterEqual
	tokLessEqual
	tokNotEqual
	tokNumber
	tokName
	tokString
	tokEOF
)

// tokenNames holds the token names used in error messages, starting with tokAnd.
var tokenNames = [...]string{
	"and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
	"nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
	"..", "...", "==", ">=", "<=", "~=", "<number>", "<name>", "<string>", "<eof>",
}

var keywords = func() map[string]tokenKind {
	words := map[string]tokenKind{}
	for s := tokAnd; s <= tokWhile; s++ {
		words[tokenNames[s-tokAnd]] = s
	}
	return words
}()

func (s tokenKind) String() string {
	switch {
	case s >= tokAnd:
		return tokenNames[s-tokAnd]
	case s < ' ' || s == 127:
		return fmt.Sprintf("char(%d)", int(s))
	default:
		return string([]byte{byte(s)})
	}
}

// token is a lexical token, with its value if it is a number, name or string.
type token struct {
	kind   tokenKind
	number float64
	text   string
}

// lexer splits source code into tokens. It reports a syntax error by panicking with an *Error,
// which Compile recovers.
type lexer struct {
	name        string // chunk name for error messages
	source      string
	pos         int // offset of the next byte
	start       int // offset of the token being scanned
	line        int // line of the next byte
	lastLine    int // line of the last consumed token
	token       token
	ahead       token // the next token, if it has been peeked
	numeralWork int64 // work spent on numerals so far
}

// maxNumeralWork limits the cost of parsing a chunk's numeric literals. A chunk can reach the limit
// only if it has a very large number of literals that are not exactly representable as a float64.
const maxNumeralWork = 50_000_000

// fail aborts compilation with a syntax error.
func (s *lexer) fail(message string) {
	panic(&Error{Value: String(s.name + ":" + strconv.Itoa(s.line) + ": " + message)}) //nolint:forbidigo // Compile recovers it
}

// failNear is like fail, but quotes the offending source text.
func (s *lexer) failNear(message, near string) { s.fail(message + " near '" + near + "'") }

// syntaxError is like fail, but quotes the current token.
func (s *lexer) syntaxError(message string) {
	near := s.token.kind.String()
	switch s.token.kind {
	case tokName, tokNumber:
		near = s.source[s.start:s.pos]
	case tokString: // like Lua, quote the string with its escape sequences decoded
		near = s.source[s.start:s.start+1] + s.token.text + s.source[s.pos-1:s.pos]
	default: // use the token's name
	}
	s.failNear(message, near)
}

func (s *lexer) advance() {
	s.lastLine = s.line
	if s.ahead.kind != 0 {
		s.token, s.ahead = s.ahead, token{}
		return
	}
	s.token = s.scan()
}

func (s *lexer) peek() tokenKind {
	s.ahead = s.scan()
	return s.ahead.kind
}

// peekByte returns the next byte, or 0 at the end of the source.
func (s *lexer) peekByte() byte {
	if s.pos < len(s.source) {
		return s.source[s.pos]
	}
	return 0
}

func (s *lexer) accept(c byte) bool {
	if s.pos < len(s.source) && s.source[s.pos] == c {
		s.pos++
		return true
	}
	return false
}

func (s *lexer) scan() token {
	for s.pos < len(s.source) {
		s.start = s.pos
		c := s.source[s.pos]
		switch {
		case c == '\n' || c == '\r':
			s.newline()
		case c == ' ' || c == '\t' || c == '\v' || c == '\f':
			s.pos++
		case c == '-' && strings.HasPrefix(s.source[s.pos:], "--"):
			s.pos += 2
			s.skipComment()
		case c == '_' || isLetter(c):
			return s.readName()
		case isDigit(c) || c == '.' && s.pos+1 < len(s.source) && isDigit(s.source[s.pos+1]):
			return s.readNumeral()
		case c == '"' || c == '\'':
			return s.readString()
		case c == '[':
			if level, ok := s.longBracket(); ok {
				return token{kind: tokString, text: s.readLongString(level, "string")}
			}
			return token{kind: '['}
		default:
			s.pos++
			return token{kind: s.readOperator(c)}
		}
	}
	s.start = s.pos
	return token{kind: tokEOF}
}

// newline consumes a one- or two-byte line break.
func (s *lexer) newline() {
	c := s.source[s.pos]
	s.pos++
	if other := s.peekByte(); (other == '\n' || other == '\r') && other != c {
		s.pos++
	}
	s.line++
}

func (s *lexer) skipComment() {
	if s.peekByte() == '[' {
		if level, ok := s.longBracket(); ok {
			s.readLongString(level, "comment")
			return
		}
	}
	for s.pos < len(s.source) && s.source[s.pos] != '\n' && s.source[s.pos] != '\r' {
		s.pos++
	}
}

func (s *lexer) readName() token {
	for isLetter(s.peekByte()) || isDigit(s.peekByte()) || s.peekByte() == '_' {
		s.pos++
	}
	text := s.source[s.start:s.pos]
	if word, ok := keywords[text]; ok {
		return token{kind: word}
	}
	return token{kind: tokName, text: text}
}

func (s *lexer) readNumeral() token {
	for isDigit(s.peekByte()) || s.peekByte() == '.' {
		s.pos++
	}
	if s.accept('e') || s.accept('E') {
		_ = s.accept('+') || s.accept('-')
	}
	for isLetter(s.peekByte()) || isDigit(s.peekByte()) || s.peekByte() == '_' {
		s.pos++
	}
	text := s.source[s.start:s.pos]
	n, ok := ParseNumber(text)
	if !ok {
		s.failNear("malformed number", text)
	}
	if s.numeralWork += NumberWork(n, text); s.numeralWork > maxNumeralWork {
		s.fail("too many long numbers")
	}
	return token{kind: tokNumber, number: n}
}

// readOperator returns the operator that starts with the already consumed byte c.
func (s *lexer) readOperator(c byte) tokenKind {
	switch {
	case c == '=' && s.accept('='):
		return tokEqual
	case c == '<' && s.accept('='):
		return tokLessEqual
	case c == '>' && s.accept('='):
		return tokGreaterEqual
	case c == '~' && s.accept('='):
		return tokNotEqual
	case c == '.' && s.accept('.'):
		if s.accept('.') {
			return tokDots
		}
		return tokConcat
	default:
		return tokenKind(c)
	}
}

func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }
func isDigit(c byte) bool  { return '0' <= c && c <= '9' }
