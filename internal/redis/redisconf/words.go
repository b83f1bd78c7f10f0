package redisconf

import (
	"errors"
	"fmt"
	"strings"
)

// ErrQuotes is the error of Split.
var ErrQuotes = errors.New("unbalanced quotes")

// Split splits one line of a configuration file into words. Blanks separate words. In "..." there
// are \n \r \t \b \a, and \xHH for any byte; a backslash before any other character means that
// character. In '...' there is only \'. A blank, or the end, must follow a closing quote.
func Split(line string) ([]string, error) {
	var words []string
	for {
		line = strings.TrimLeft(line, blanks)
		if line == "" {
			return words, nil
		}
		word, rest, err := nextWord(line)
		if err != nil {
			return nil, err
		}
		words, line = append(words, word), rest
	}
}

// blanks separate words.
const blanks = " \t\r\n\v\f"

// nextWord cuts the first word off a line that begins with one. A quoted part may begin in the
// middle of a word, but not end there.
func nextWord(line string) (word, rest string, err error) {
	var b strings.Builder
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case strings.IndexByte(blanks, c) >= 0:
			return b.String(), line[i:], nil
		case c == '"' || c == '\'':
			n, ok := quoted(&b, line[i+1:], c)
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

// quoted appends the text before the closing quote, and returns how many bytes it has read, the
// quote included. It is not ok without a closing quote, or if no blank follows.
func quoted(b *strings.Builder, text string, quote byte) (n int, ok bool) {
	for n < len(text) {
		switch c := text[n]; {
		case c == quote:
			n++
			return n, n == len(text) || strings.IndexByte(blanks, text[n]) >= 0
		case c == '\\' && n+1 < len(text):
			n += escape(b, text[n:], quote)
		default:
			b.WriteByte(c)
			n++
		}
	}
	return n, false
}

// escape appends the character that the backslash at the start of text stands for, and returns how
// many bytes it has read. text has at least two.
func escape(b *strings.Builder, text string, quote byte) int {
	if quote == '\'' {
		if text[1] == '\'' {
			b.WriteByte('\'')
			return 2
		}
		b.WriteByte('\\')
		return 1
	}
	if text[1] == 'x' && len(text) >= 4 {
		if hi, lo := hexDigit(text[2]), hexDigit(text[3]); hi >= 0 && lo >= 0 {
			b.WriteByte(byte(hi<<4 | lo))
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

// hexDigit is the value of a hexadecimal digit, or -1.
func hexDigit(c byte) int {
	const digits = "0123456789abcdefABCDEF"
	i := strings.IndexByte(digits, c)
	if i >= 16 {
		return i - 6 // an upper-case letter
	}
	return i
}

// Join writes words as a line that Split splits into the same words.
func Join(words ...string) string {
	list := make([]string, len(words))
	for i, w := range words {
		comment := i == 0 && strings.HasPrefix(w, "#")
		if list[i] = w; comment || !plain(w) {
			list[i] = quote(w)
		}
	}
	return strings.Join(list, " ")
}

// plain reports whether Split reads the word back as it is.
func plain(word string) bool {
	for i := range len(word) {
		if c := word[i]; c <= ' ' || c >= 0x7f || c == '"' || c == '\'' {
			return false
		}
	}
	return word != ""
}

// quote writes the word in the form "...".
func quote(word string) string {
	var b strings.Builder
	for i := range len(word) {
		switch c := word[i]; {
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
