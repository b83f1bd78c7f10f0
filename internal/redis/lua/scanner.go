package lua

import (
	"fmt"
	"strconv"
	"strings"
)

// symbol is a kind of token. Tokens of one character are that character.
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
	symEOF // the end of the source
)

// symbolNames has the names of the symbols from symAnd on, as error texts show them.
var symbolNames = [...]string{
	"and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
	"nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
	"..", "...", "==", ">=", "<=", "~=", "<number>", "<name>", "<string>", "<eof>",
}

// reserved has the words that cannot be names.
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

// token is a symbol with the value of a number, a name or a string.
type token struct {
	symbol symbol
	number float64
	text   string
}

// scanner cuts a source into tokens. Errors in the source end the compilation by a panic with a
// *Error, which Compile recovers.
type scanner struct {
	name   string // of the source, as error texts show it
	source string
	at     int // the next byte
	start  int // where the token under way begins
	line   int // of the next byte
	last   int // the line of the last token that was taken
	token  token
	ahead  token // the token after it, if it has been looked at
	digits int64 // the work of reading the numbers so far
}

// maxDigits bounds the work of reading the numbers of a source. Only very many of them that a float64
// cannot hold exactly, or not at all, reach it.
const maxDigits = 50_000_000

// fail ends the compilation.
func (s *scanner) fail(message string) {
	panic(&Error{Value: String(s.name + ":" + strconv.Itoa(s.line) + ": " + message)}) //nolint:forbidigo // Compile recovers it
}

// failNear ends the compilation with an error that shows where the scanner is.
func (s *scanner) failNear(message, near string) { s.fail(message + " near '" + near + "'") }

// failAt ends the compilation with an error that shows the present token.
func (s *scanner) failAt(message string) {
	near := s.token.symbol.String()
	switch s.token.symbol {
	case symName, symNumber:
		near = s.source[s.start:s.at]
	case symString: // without its escape sequences
		near = s.source[s.start:s.start+1] + s.token.text + s.source[s.at-1:s.at]
	default: // the symbol itself
	}
	s.failNear(message, near)
}

// advance takes the present token and reads the next one.
func (s *scanner) advance() {
	s.last = s.line
	if s.ahead.symbol != 0 {
		s.token, s.ahead = s.ahead, token{}
		return
	}
	s.token = s.scan()
}

// peek returns the symbol after the present token.
func (s *scanner) peek() symbol {
	s.ahead = s.scan()
	return s.ahead.symbol
}

// next returns the next byte, or 0 at the end.
func (s *scanner) next() byte {
	if s.at < len(s.source) {
		return s.source[s.at]
	}
	return 0
}

// accept takes the next byte if it is c.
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

// newline takes the end of a line: one or two characters.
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

// operator returns the symbol that begins with c, which has been taken.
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
