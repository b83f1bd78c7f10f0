package redisconf

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// ErrQuotes is returned by Split for a line with unbalanced quotes.
var ErrQuotes = errors.New("unbalanced quotes")

// Split splits a configuration line into whitespace-separated arguments. Double quotes support the
// escapes \n, \r, \t, \b, \a and \xHH, and a backslash before any other character yields that
// character. Single quotes support only \'. A closing quote must be followed by whitespace or the
// end of the line.
func Split(line string) ([]string, error) {
	var args []string
	for {
		line = strings.TrimLeft(line, whitespace)
		if line == "" {
			return args, nil
		}
		arg, rest, err := nextArg(line)
		if err != nil {
			return nil, err
		}
		args, line = append(args, arg), rest
	}
}

const whitespace = " \t\r\n\v\f"

// nextArg splits off the first argument of a line, which must not start with whitespace. A quoted
// section may start in the middle of an argument but must extend to the argument's end.
func nextArg(line string) (arg, rest string, err error) {
	var b strings.Builder
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case strings.IndexByte(whitespace, c) >= 0:
			return b.String(), line[i:], nil
		case c == '"' || c == '\'':
			n, ok := readQuoted(&b, line[i+1:], c)
			if !ok {
				return "", "", ErrQuotes
			}
			return b.String(), line[i+1+n:], nil
		default:
			b.WriteByte(c)
		}
	}
	return b.String(), "", nil
}

// readQuoted unescapes the text up to the closing quote and appends it to b. It returns the number
// of bytes consumed, including the quote. ok is false if the quote is missing or is followed by
// anything but whitespace.
func readQuoted(b *strings.Builder, text string, quote byte) (n int, ok bool) {
	for n < len(text) {
		switch c := text[n]; {
		case c == quote:
			n++
			return n, n == len(text) || strings.IndexByte(whitespace, text[n]) >= 0
		case c == '\\' && n+1 < len(text):
			n += unescape(b, text[n:], quote)
		default:
			b.WriteByte(c)
			n++
		}
	}
	return n, false
}

// unescape decodes the escape sequence at the start of text into b and returns the number of bytes
// consumed. text must be at least two bytes long.
func unescape(b *strings.Builder, text string, quote byte) int {
	if quote == '\'' {
		if text[1] == '\'' {
			b.WriteByte('\'')
			return 2
		}
		b.WriteByte('\\')
		return 1
	}
	if text[1] == 'x' && len(text) >= 4 {
		if code, err := strconv.ParseUint(text[2:4], 16, 8); err == nil {
			b.WriteByte(byte(code))
			return 4
		}
	}
	c := text[1]
	if i := strings.IndexByte("nrtba", c); i >= 0 {
		c = "\n\r\t\b\a"[i]
	}
	b.WriteByte(c)
	return 2
}

// Join is the inverse of Split. It quotes arguments where necessary.
func Join(args ...string) string {
	list := make([]string, len(args))
	for i, w := range args {
		comment := i == 0 && strings.HasPrefix(w, "#")
		if list[i] = w; comment || !isPlain(w) {
			list[i] = quote(w)
		}
	}
	return strings.Join(list, " ")
}

func isPlain(arg string) bool {
	for i := range len(arg) {
		if c := arg[i]; c <= ' ' || c >= 0x7f || c == '"' || c == '\'' {
			return false
		}
	}
	return arg != ""
}

func quote(arg string) string {
	var b strings.Builder
	for i := range len(arg) {
		switch c := arg[i]; {
		case c == '"' || c == '\\':
			b.WriteByte('\\')
			b.WriteByte(c)
		case c < ' ' || c >= 0x7f:
			fmt.Fprintf(&b, `\x%02x`, c)
		default:
			b.WriteByte(c)
		}
	}
	return `"` + b.String() + `"`
}

// FormatBool returns "yes" or "no".
func FormatBool(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
