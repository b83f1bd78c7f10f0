package lua

import (
	"math"
	"strconv"
	"strings"
)

// Lua 5.1 delegates number formatting and parsing to the C library. This file reproduces that
// library's amd64 behavior on every platform.

const (
	// NumberDigits is the maximum number of significant digits in a formatted number.
	NumberDigits = 14
	// FormatWork is the cost of formatting a number.
	FormatWork = 200
	// nanString is the string form of every NaN. In C the sign depends on the CPU and on how the
	// NaN was produced; this is the result for 0/0 on amd64.
	nanString = "-nan"
	spaces    = " \t\n\v\f\r"
)

// FormatNumber formats n as tostring does.
func FormatNumber(n float64) string {
	if i := int(Integer(n)); i > 0 && i < 100 && float64(i) == n {
		return strconv.Itoa(i) // small integers are formatted without allocating
	}
	var buf [32]byte
	return string(AppendNumber(buf[:0], n, NumberDigits))
}

// AppendNumber appends n with at most the given number of significant digits, like C's "%.*g".
func AppendNumber(b []byte, n float64, digits int) []byte {
	const short = 1e14 // smaller integers have at most 14 digits
	switch {
	case digits >= 14 && n == math.Trunc(n) && math.Abs(n) < short && (n != 0 || !math.Signbit(n)):
		return strconv.AppendInt(b, int64(n), 10)
	case math.IsNaN(n):
		return append(b, nanString...)
	case math.IsInf(n, 1):
		return append(b, "inf"...)
	case math.IsInf(n, -1):
		return append(b, "-inf"...)
	}
	return strconv.AppendFloat(b, n, 'g', digits, 64)
}

// ParseNumber parses a decimal or hexadecimal number, an infinity or "nan", with optional
// surrounding whitespace. As in C, the input ends at the first NUL byte.
func ParseNumber(text string) (n float64, ok bool) {
	if n, ok := parseShortInt(text); ok {
		return n, true
	}
	text, _, _ = strings.Cut(text, "\x00")
	n, length := ScanNumber(text)
	return n, length > 0 && strings.Trim(text[length:], spaces) == ""
}

// parseShortInt is the fast path for strings of 1 to 15 decimal digits.
func parseShortInt(text string) (n float64, ok bool) {
	if len(text) == 0 || len(text) > 15 {
		return 0, false
	}
	integer := int64(0)
	for i := range len(text) {
		digit := text[i] - '0'
		if digit > 9 {
			return 0, false
		}
		integer = integer*10 + int64(digit)
	}
	return float64(integer), true
}

// ScanNumber parses a number at the start of text, like C's strtod. length is the number of bytes
// consumed, including leading whitespace, or 0 if there is no number.
func ScanNumber(text string) (n float64, length int) {
	number := strings.TrimLeft(text, spaces)
	negative := strings.HasPrefix(number, "-")
	if negative || strings.HasPrefix(number, "+") {
		number = number[1:]
	}
	n, size := scanUnsigned(number)
	if size == 0 {
		return 0, 0
	}
	if negative {
		n = -n
	}
	return n, len(text) - len(number) + size
}

// scanUnsigned is like ScanNumber but accepts no leading whitespace or sign.
func scanUnsigned(text string) (n float64, length int) {
	if size := mantissaLen(text, 10); size > 0 && !isHex(text) {
		size += exponentLen(text[size:], 'e')
		n, _ = strconv.ParseFloat(text[:size], 64) // overflow yields infinity, as in C
		return n, size
	}
	switch {
	case isHex(text):
		size := 2 + mantissaLen(text[2:], 16)
		power := exponentLen(text[size:], 'p')
		number := text[:size+power]
		if power == 0 {
			number += "p0"
		}
		n, _ = strconv.ParseFloat(number, 64)
		return n, size + power
	case hasPrefixFold(text, "infinity"):
		return math.Inf(1), len("infinity")
	case hasPrefixFold(text, "inf"):
		return math.Inf(1), len("inf")
	case hasPrefixFold(text, "nan"):
		return math.NaN(), len("nan") + nanPayloadLen(text[len("nan"):])
	}
	return 0, 0
}

// isHex reports whether text starts with "0x" and a hexadecimal mantissa.
func isHex(text string) bool { return hasPrefixFold(text, "0x") && mantissaLen(text[2:], 16) > 0 }

func hasPrefixFold(text, letters string) bool {
	return len(text) >= len(letters) && strings.EqualFold(text[:len(letters)], letters)
}

// digitWork is the cost of parsing one digit.
const digitWork = 20

// NumberWork returns the cost of parsing text, given the resulting number n. Numbers that overflow
// to infinity or underflow to 0 are the most expensive.
func NumberWork(n float64, text string) int64 {
	work := int64(len(text)) * digitWork
	if n != 0 && !math.IsInf(n, 0) {
		return work + magnitudeWork(n)
	}
	text = strings.TrimLeft(text, spaces+"+-")
	size := mantissaLen(text, 10)
	if strings.Trim(text[:size], "0.") != "" && exponentLen(text[size:], 'e') > 0 {
		work += 4 * magnitudeWork(math.MaxFloat64)
	}
	return work
}

// magnitudeWork returns the extra cost of converting a very large or very small number.
func magnitudeWork(n float64) int64 {
	const usual, power = 64, 10
	if _, size := math.Frexp(n); size > usual || size < -usual {
		return int64(max(size, -size)) * power
	}
	return 0
}

// mantissaLen returns the length of the mantissa at the start of text. A mantissa consists of
// digits and at most one radix point.
func mantissaLen(text string, base int) (length int) {
	digits, point := 0, false
	for ; length < len(text); length++ {
		if text[length] == '.' && !point {
			point = true
		} else if digitValue(text[length]) < base {
			digits++
		} else {
			break
		}
	}
	if digits == 0 {
		return 0
	}
	return length
}

// exponentLen returns the length of the exponent at the start of text, or 0 if there is none.
// letter is the lowercase exponent marker.
func exponentLen(text string, letter byte) int {
	if text == "" || text[0]|0x20 != letter {
		return 0
	}
	start := 1
	if len(text) > 1 && (text[1] == '+' || text[1] == '-') {
		start = 2
	}
	end := start
	for end < len(text) && digitValue(text[end]) < 10 {
		end++
	}
	if end == start {
		return 0
	}
	return end
}

// nanPayloadLen returns the length of the parenthesized payload that may follow "nan".
// Unrealistically long payloads are not recognized.
func nanPayloadLen(text string) int {
	if text == "" || text[0] != '(' {
		return 0
	}
	const maxLen = 64
	for i := 1; i < min(len(text), maxLen); i++ {
		if text[i] == ')' {
			return i + 1
		}
		if digitValue(text[i]) >= 36 && text[i] != '_' {
			break
		}
	}
	return 0
}

// parseUint parses an integer in base 2 to 36, like C's strtoul. Negative numbers wrap modulo 2^64.
func parseUint(text string, base int) (n float64, ok bool) {
	text, _, _ = strings.Cut(text, "\x00")
	text = strings.Trim(text, spaces)
	negative := strings.HasPrefix(text, "-")
	if negative || strings.HasPrefix(text, "+") {
		text = text[1:]
	}
	if base == 16 && hasPrefixFold(text, "0x") {
		text = text[2:]
	}
	if text == "" {
		return 0, false
	}
	integer, maxUint := uint64(0), uint64(math.MaxUint64)
	overflow := false
	for i := range len(text) {
		digit := digitValue(text[i])
		if digit >= base {
			return 0, false
		}
		overflow = overflow || integer > (maxUint-uint64(digit))/uint64(base)
		integer = integer*uint64(base) + uint64(digit)
	}
	switch {
	case overflow:
		integer = maxUint
	case negative:
		integer = -integer
	}
	return float64(integer), true
}

// digitValue returns the value of c as a base-36 digit, or 36 if c is not a digit.
func digitValue(c byte) int {
	switch {
	case '0' <= c && c <= '9':
		return int(c - '0')
	case 'a' <= c|0x20 && c|0x20 <= 'z':
		return int(c|0x20-'a') + 10
	}
	return 36
}

// Integer truncates n to an integer. As on amd64, NaN and out-of-range values yield math.MinInt64.
func Integer(n float64) int64 {
	if n >= math.MinInt64 && n < -math.MinInt64 {
		return int64(n)
	}
	return math.MinInt64
}

// Unsigned truncates n to an unsigned integer. As on amd64, negative values wrap modulo 2^64, and
// values that are too large yield 0.
func Unsigned(n float64) uint64 {
	if n >= -math.MinInt64 {
		return uint64(Integer(n+math.MinInt64)) ^ 1<<63
	}
	return uint64(Integer(n))
}
