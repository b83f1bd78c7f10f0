package lua

import (
	"math"
	"strconv"
	"strings"
)

// directive is a C printf conversion specification, such as "%-5.1f".
type directive struct {
	flags            string
	width, precision int // precision is -1 if absent
	verb             byte
}

const (
	// Strings of at least longString bytes are inserted verbatim unless a precision is given.
	longString = 100
	// directiveWork is the cost of formatting one directive. exactWork is added if the directive's
	// precision exceeds usualPrecision.
	directiveWork, exactWork = 300, 15_000
	usualPrecision           = 15
)

func stringFormat(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	format, b, next := a.String(1), s.Buffer(), 2
	for a.Err == nil {
		plain, rest, found := strings.Cut(format, "%")
		b.Add(plain)
		if !found {
			return s.Return(b.Value()), nil
		}
		if strings.HasPrefix(rest, "%") {
			s.Spend(elementWork)
			b.Add("%")
			format = rest[1:]
			continue
		}
		if next > len(args) {
			a.Fail(next, "no value")
			break
		}
		d, length, errMsg := parseDirective(rest)
		if errMsg != "" {
			return nil, s.Errorf("%s", errMsg)
		}
		s.Spend(directiveWork)
		if d.precision > usualPrecision {
			s.Spend(exactWork)
		}
		b.Add(d.format(&a, next))
		format = rest[length:]
		next++
	}
	return nil, a.Err
}

// parseDirective parses the directive after a "%". It returns the directive and its length, or an
// error message.
func parseDirective(text string) (d directive, length int, errMsg string) {
	const flags = "-+ #0"
	d.flags = text[:min(len(text), len(flags)+1)]
	d.flags = d.flags[:len(d.flags)-len(strings.TrimLeft(d.flags, flags))]
	if len(d.flags) > len(flags) {
		return d, 0, "invalid format (repeated flags)"
	}
	width, rest := parseTwoDigits(text[len(d.flags):])
	d.width = width
	d.precision = -1
	if after, found := strings.CutPrefix(rest, "."); found {
		d.precision, rest = parseTwoDigits(after)
	}
	switch {
	case rest == "" || rest[0] == 0:
		return d, 0, "invalid option '%' to 'format'"
	case digitValue(rest[0]) < 10:
		return d, 0, "invalid format (width or precision too long)"
	case !strings.Contains("cdiouxXeEfgGqs", rest[:1]):
		return d, 0, "invalid option '%" + rest[:1] + "' to 'format'"
	}
	d.verb = rest[0]
	return d, len(text) - len(rest) + 1, ""
}

func parseTwoDigits(text string) (n int, rest string) {
	i := 0
	for ; i < 2 && i < len(text) && digitValue(text[i]) < 10; i++ {
		n = n*10 + digitValue(text[i])
	}
	return n, text[i:]
}

func (d directive) has(flag string) bool { return strings.Contains(d.flags, flag) }

func (d directive) format(a *Arguments, i int) string {
	switch d.verb {
	case 'q':
		text := a.String(i)
		a.state.Spend(4 * int64(len(text)))
		return quote(text)
	case 's':
		text := a.String(i)
		if d.precision < 0 && len(text) >= longString {
			return text
		}
		if d.precision >= 0 {
			text = text[:min(d.precision, len(text))]
		}
		text, _, _ = strings.Cut(text, "\x00")
		return d.pad("", text, false)
	case 'c':
		code := Integer(a.Number(i))
		if code != int64(int32(code)) {
			code = 0 // the value does not fit in a C int
		}
		text, _, _ := strings.Cut(d.pad("", string([]byte{byte(code)}), false), "\x00")
		return text
	case 'd', 'i':
		n := Integer(a.Number(i))
		size := uint64(n)
		if n < 0 {
			size = -size
		}
		return d.pad(d.sign(n < 0), d.digits(strconv.FormatUint(size, 10)), d.precision < 0)
	case 'o', 'u', 'x', 'X':
		return d.unsigned(Unsigned(a.Number(i)))
	default:
		n := a.Number(i)
		if d.verb == 'f' { // %f prints every digit of a large number
			a.state.Spend(magnitudeWork(n))
		}
		return d.float(n)
	}
}

// pad pads sign and text to the field width. Zero padding goes between the two.
func (d directive) pad(sign, text string, zeros bool) string {
	missing := max(d.width-len(sign)-len(text), 0)
	switch {
	case d.has("-"):
		return sign + text + strings.Repeat(" ", missing)
	case d.has("0") && zeros:
		return sign + strings.Repeat("0", missing) + text
	}
	return strings.Repeat(" ", missing) + sign + text
}

func (d directive) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case d.has("+"):
		return "+"
	case d.has(" "):
		return " "
	}
	return ""
}

// digits zero-pads an integer to the precision. As in C, the value 0 with precision 0 yields no
// digits.
func (d directive) digits(text string) string {
	if d.precision == 0 && text == "0" {
		return ""
	}
	return strings.Repeat("0", max(d.precision-len(text), 0)) + text
}

func (d directive) unsigned(n uint64) string {
	base, prefix := 10, ""
	switch d.verb {
	case 'o':
		base = 8
	case 'x', 'X':
		base = 16
		if d.has("#") && n != 0 {
			prefix = "0" + string(d.verb)
		}
	}
	digits := d.digits(strconv.FormatUint(n, base))
	if d.verb == 'X' {
		digits = strings.ToUpper(digits)
	}
	if d.verb == 'o' && d.has("#") && !strings.HasPrefix(digits, "0") {
		digits = "0" + digits
	}
	return d.pad(prefix, digits, d.precision < 0)
}

func (d directive) float(n float64) string {
	verb, precision := d.verb, d.precision
	if precision < 0 {
		precision = 6
	}
	var digits string
	switch {
	case math.IsNaN(n) || math.IsInf(n, 0):
		digits = strings.TrimLeft(string(AppendNumber(nil, n, NumberDigits)), "-")
		if verb < 'a' {
			digits = strings.ToUpper(digits)
		}
		return d.pad(d.sign(n < 0 || math.IsNaN(n)), digits, false)
	case d.has("#"):
		digits = formatAlternate(math.Abs(n), verb, precision)
	default:
		digits = strconv.FormatFloat(math.Abs(n), verb, precision, 64)
	}
	return d.pad(d.sign(math.Signbit(n)), digits, true)
}

// formatAlternate formats n with the "#" flag: the decimal point is always present, and %g keeps
// trailing zeros.
func formatAlternate(n float64, verb byte, precision int) string {
	if verb|0x20 == 'g' {
		precision = max(precision, 1) - 1
		text := strconv.FormatFloat(n, 'e', precision, 64)
		exponent, _ := strconv.Atoi(text[strings.IndexByte(text, 'e')+1:])
		if exponent < -4 || exponent > precision {
			verb -= 'g' - 'e'
		} else {
			verb, precision = 'f', precision-exponent
		}
	}
	text := strconv.FormatFloat(n, verb, precision, 64)
	if precision > 0 {
		return text
	}
	end := strings.IndexByte(text, verb) // offset of the exponent, if any
	if end < 0 {
		end = len(text)
	}
	return text[:end] + "." + text[end:]
}

var quoteEscaper = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)

func quote(text string) string { return `"` + quoteEscaper.Replace(text) + `"` }
