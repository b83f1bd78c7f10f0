package redisconf

import (
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// ErrQuotes is returned by Split for a line with unbalanced quotes.
var ErrQuotes = errors.New("unbalanced quotes")

// Split splits a configuration line into whitespace-separated arguments. Double quotes support the
// escapes \n, \r, \t, \b, \a and \xHH, and a backslash before any other character yields that
// character. Single quotes support only \'. A closing quote must be followed by whitespace or the
// end of the line.
func Split(line string) ([]string, error) {
	args, ok := resp.SplitDirective(line)
	if !ok {
		return nil, ErrQuotes
	}
	return args, nil
}

const whitespace = " \t\r\n\v\f"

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
	special := func(c rune) bool { return c <= ' ' || c >= 0x7f || c == '"' || c == '\'' }
	return arg != "" && !strings.ContainsFunc(arg, special)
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
