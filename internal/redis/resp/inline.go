package resp

import (
	"encoding/hex"
	"strings"
)

// SplitLine splits a line into words by the rules for inline commands. It returns false if the
// quotes are unbalanced.
func SplitLine(line string) (words []string, ok bool) { return splitWords(line, false) }

// SplitDirective is like SplitLine for a line of a config file, in which a vertical tab or a form
// feed also ends an unquoted word.
func SplitDirective(line string) (words []string, ok bool) { return splitWords(line, true) }

func splitWords(line string, anySpace bool) (words []string, ok bool) {
	b := []byte(line)
	ok = splitInline(b, anySpace, func(at, size int) { words = append(words, string(b[at:at+size])) })
	return words, ok
}

// splitInline splits an inline command into arguments, decodes them in place, and calls emit with
// the offset and size of each. It returns false if a quote is unclosed or a closing quote is
// followed by anything but a space.
//
// Quoted arguments may contain spaces. In double quotes, \n, \r, \t, \b, \a and \xhh are escape
// sequences, and a backslash before any other byte yields that byte. In single quotes, only \' is
// special.
func splitInline(line []byte, anySpace bool, emit func(at, size int)) (ok bool) {
	for in := 0; ; {
		for in < len(line) && isSpace(line[in]) {
			in++
		}
		if in == len(line) {
			return true
		}
		w := argDecoder{line: line, in: in, out: in}
		if !w.read(anySpace) {
			return false
		}
		emit(in, w.out-in)
		in = w.in
	}
}

// argDecoder decodes one argument in place. The write offset (out) never overtakes the read offset
// (in).
type argDecoder struct {
	line    []byte
	in, out int
}

// read decodes the rest of the argument. An opening quote may appear anywhere in an argument, but
// the closing quote must be its last character. With anySpace, \v and \f also end the argument.
func (w *argDecoder) read(anySpace bool) (ok bool) {
	for w.in < len(w.line) {
		c := w.line[w.in]
		switch c {
		case ' ', '\n', '\r', '\t':
			return true
		case '\v', '\f':
			if anySpace {
				return true
			}
		case '"', '\'':
			w.in++
			return w.quoted(c) && (w.in == len(w.line) || isSpace(w.line[w.in]))
		}
		w.put(c, 1)
	}
	return true
}

// quoted decodes the text up to the closing quote and consumes the quote.
func (w *argDecoder) quoted(quote byte) (closed bool) {
	for w.in < len(w.line) {
		rest := w.line[w.in:]
		switch {
		case rest[0] == quote:
			w.in++
			return true
		case rest[0] != '\\' || len(rest) == 1:
			w.put(rest[0], 1)
		case quote == '"':
			c, n := unescape(rest)
			w.put(c, n)
		case rest[1] == '\'':
			w.put('\'', 2)
		default:
			w.put('\\', 1)
		}
	}
	return false
}

// put writes c and consumes n bytes of input.
func (w *argDecoder) put(c byte, n int) {
	w.line[w.out] = c
	w.out++
	w.in += n
}

// unescape decodes the escape sequence at the start of b and returns its value and length. b must
// hold a backslash and at least one more byte.
func unescape(b []byte) (c byte, n int) {
	if i := strings.IndexByte("nrtba", b[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	if b[1] == 'x' && len(b) >= 4 {
		var code [1]byte
		if _, err := hex.Decode(code[:], b[2:4]); err == nil {
			return code[0], 4
		}
	}
	return b[1], 2
}

func isSpace(c byte) bool { return c == ' ' || ('\t' <= c && c <= '\r') }
