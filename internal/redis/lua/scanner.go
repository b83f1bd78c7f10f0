package lua

import (
	"fmt"
	"strconv"
	"strings"
)

// tokenKind is the type of a token. Single-character tokens use their character code.
type symbol int

const (
	symAnd symbol = iota + 257
	symBreak
	symDo
	symElse
	symElseif
	symEnd
	symFalse
	symFor
	symFunction
	symIf
	symIn
	symLocal
	symNil
	symNot
	symOr
	symRepeat
	symReturn
	symThen
	symTrue
	symUntil
	symWhile
	symConcat
	symDots
	symEqual
	symGreaterEqual
	symLessEqual
	symUnequal
	symNumber
	symName
	symString
	symEOF
)

// tokenNames holds the names of the tokens from tokAnd on, as shown in error messages.
var symbolNames = [...]string{
	"and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
	"nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
	"..", "...", "==", ">=", "<=", "~=", "<number>", "<name>", "<string>", "<eof>",
}

// keywords maps reserved words to their tokens.
var reserved = func() map[string]symbol {
	words := map[string]symbol{}
	for s := symAnd; s <= symWhile; s++ {
		words[symbolNames[s-symAnd]] = s
	}
	return words
}()

func (s symbol) String() string {
	switch {
	case s >= symAnd:
		return symbolNames[s-symAnd]
	case s < ' ' || s == 127:
		return fmt.Sprintf("char(%d)", int(s))
	default:
		return string([]byte{byte(s)})
	}
}

// token is a lexical token, with its value if it is a number, name or string.
type token struct {
	symbol symbol
	number float64
	text   string
}

// lexer splits source code into tokens. It reports a syntax error by panicking with an *Error,
// which Compile recovers.
type scanner struct {
	name   string // chunk name for error messages
	source string
	at     int // offset of the next byte
	start  int // offset of the token being scanned
	line   int // line of the next byte
	last   int // line of the last consumed token
	token  token
	ahead  token // the next token, if it has been peeked
	digits int64 // work spent on numerals so far
}

// maxNumeralWork limits the cost of parsing a chunk's numerals. Reaching it takes a very large
// number of numerals that a float64 cannot represent exactly.
const maxDigits = 50_000_000

// fail aborts compilation with a syntax error.
func (s *scanner) fail(message string) {
	panic(&Error{Value: String(s.name + ":" + strconv.Itoa(s.line) + ": " + message)}) //nolint:forbidigo // Compile recovers it
}

// failNear is like fail, but quotes the offending source text.
func (s *scanner) failNear(message, near string) { s.fail(message + " near '" + near + "'") }

// syntaxError is like fail, but quotes the current token.
func (s *scanner) failAt(message string) {
	near := s.token.symbol.String()
	switch s.token.symbol {
	case symName, symNumber:
		near = s.source[s.start:s.at]
	case symString: // with escape sequences decoded
		near = s.source[s.start:s.start+1] + s.token.text + s.source[s.at-1:s.at]
	default: // use the token's name
	}
	s.failNear(message, near)
}

// advance moves to the next token.
func (s *scanner) advance() {
	s.last = s.line
	if s.ahead.symbol != 0 {
		s.token, s.ahead = s.ahead, token{}
		return
	}
	s.token = s.scan()
}

// peek returns the kind of the next token.
func (s *scanner) peek() symbol {
	s.ahead = s.scan()
	return s.ahead.symbol
}

// peekByte returns the next byte, or 0 at the end of the source.
func (s *scanner) next() byte {
	if s.at < len(s.source) {
		return s.source[s.at]
	}
	return 0
}

// accept consumes the next byte if it is c.
func (s *scanner) accept(c byte) bool {
	if s.at < len(s.source) && s.source[s.at] == c {
		s.at++
		return true
	}
	return false
}

func (s *scanner) scan() token {
	for s.at < len(s.source) {
		s.start = s.at
		c := s.source[s.at]
		switch {
		case c == '\n' || c == '\r':
			s.newline()
		case c == ' ' || c == '\t' || c == '\v' || c == '\f':
			s.at++
		case c == '-' && strings.HasPrefix(s.source[s.at:], "--"):
			s.at += 2
			s.comment()
		case c == '_' || isLetter(c):
			return s.word()
		case isDigit(c) || c == '.' && s.at+1 < len(s.source) && isDigit(s.source[s.at+1]):
			return s.numeral()
		case c == '"' || c == '\'':
			return s.quoted()
		case c == '[':
			if level, ok := s.bracket(); ok {
				return token{symbol: symString, text: s.long(level, "string")}
			}
			return token{symbol: '['}
		default:
			s.at++
			return token{symbol: s.operator(c)}
		}
	}
	s.start = s.at
	return token{symbol: symEOF}
}

// newline consumes a one- or two-byte line break.
func (s *scanner) newline() {
	c := s.source[s.at]
	s.at++
	if other := s.next(); (other == '\n' || other == '\r') && other != c {
		s.at++
	}
	s.line++
}

func (s *scanner) comment() {
	if s.next() == '[' {
		if level, ok := s.bracket(); ok {
			s.long(level, "comment")
			return
		}
	}
	for s.at < len(s.source) && s.source[s.at] != '\n' && s.source[s.at] != '\r' {
		s.at++
	}
}

func (s *scanner) word() token {
	for isLetter(s.next()) || isDigit(s.next()) || s.next() == '_' {
		s.at++
	}
	text := s.source[s.start:s.at]
	if word, ok := reserved[text]; ok {
		return token{symbol: word}
	}
	return token{symbol: symName, text: text}
}

func (s *scanner) numeral() token {
	for isDigit(s.next()) || s.next() == '.' {
		s.at++
	}
	if s.accept('e') || s.accept('E') {
		_ = s.accept('+') || s.accept('-')
	}
	for isLetter(s.next()) || isDigit(s.next()) || s.next() == '_' {
		s.at++
	}
	text := s.source[s.start:s.at]
	n, ok := ParseNumber(text)
	if !ok {
		s.failNear("malformed number", text)
	}
	if s.digits += NumberWork(n, text); s.digits > maxDigits {
		s.fail("too many long numbers")
	}
	return token{symbol: symNumber, number: n}
}

// readOperator returns the operator that starts with the already consumed byte c.
func (s *scanner) operator(c byte) symbol {
	switch {
	case c == '=' && s.accept('='):
		return symEqual
	case c == '<' && s.accept('='):
		return symLessEqual
	case c == '>' && s.accept('='):
		return symGreaterEqual
	case c == '~' && s.accept('='):
		return symUnequal
	case c == '.' && s.accept('.'):
		if s.accept('.') {
			return symDots
		}
		return symConcat
	default:
		return symbol(c)
	}
}

func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }
func isDigit(c byte) bool  { return '0' <= c && c <= '9' }
