package lua

import (
	"math"
	"strconv"
	"strings"
)

// Lua 5.1 leaves the text of numbers to C's library. This file does the same as that library does
// on amd64, on every machine.

const (
	// TextDigits is how many significant digits the text of a number has at most.
	TextDigits = 14
	// TextWork is the price of making that text.
	TextWork = 200
	// nanText is the text of every value that is not a number. C shows a sign that depends on the
	// processor and on how the value came about; this is what 0/0 gives on amd64.
	nanText = "-nan"
	spaces  = " \t\n\v\f\r"
)

// NumberText is the text of n, as tostring gives it.
func NumberText(n float64) string {
	if i := int(Integer(n)); i > 0 && i < 100 && float64(i) == n {
		return strconv.Itoa(i) // without an allocation
	}
	var room [32]byte
	return string(AppendNumber(room[:0], n, TextDigits))
}

// AppendNumber appends the text of n with at most so many significant digits, as "%.14g" does.
func AppendNumber(b []byte, n float64, digits int) []byte {
	const short = 1e14 // whole numbers below have at most 14 digits
	switch {
	case digits >= 14 && n == math.Trunc(n) && math.Abs(n) < short && (n != 0 || !math.Signbit(n)):
		return strconv.AppendInt(b, int64(n), 10)
	case math.IsNaN(n):
		return append(b, nanText...)
	case math.IsInf(n, 1):
		return append(b, "inf"...)
	case math.IsInf(n, -1):
		return append(b, "-inf"...)
	}
	return strconv.AppendFloat(b, n, 'g', digits, 64)
}

// ParseNumber reads a text that is a number and nothing else, except for space around it. It may
// be decimal or hexadecimal, infinite or "nan". Like every text for C, it ends at a zero byte.
func ParseNumber(text string) (n float64, ok bool) {
	if n, ok := shortNumber(text); ok {
		return n, true
	}
	text, _, _ = strings.Cut(text, "\x00")
	n, length := ScanNumber(text)
	return n, length > 0 && strings.Trim(text[length:], spaces) == ""
}

// shortNumber reads a text of 1 to 15 digits.
func shortNumber(text string) (n float64, ok bool) {
	if len(text) == 0 || len(text) > 15 {
		return 0, false
	}
	whole := int64(0)
	for i := range len(text) {
		digit := text[i] - '0'
		if digit > 9 {
			return 0, false
		}
		whole = whole*10 + int64(digit)
	}
	return float64(whole), true
}

// ScanNumber reads the number with which text begins, as C's strtod does, and says how many bytes
// it has with the space in front of it. That is 0 if there is no number.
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

// scanUnsigned reads the number with which text begins, and says how many bytes it has.
func scanUnsigned(text string) (n float64, length int) {
	if size := mantissa(text, 10); size > 0 && !hexadecimal(text) {
		size += exponent(text[size:], 'e')
		n, _ = strconv.ParseFloat(text[:size], 64) // what is too large is infinite, in C as well
		return n, size
	}
	switch {
	case hexadecimal(text):
		size := 2 + mantissa(text[2:], 16)
		power := exponent(text[size:], 'p')
		number := text[:size+power]
		if power == 0 {
			number += "p0"
		}
		n, _ = strconv.ParseFloat(number, 64)
		return n, size + power
	case hasPrefix(text, "infinity"):
		return math.Inf(1), len("infinity")
	case hasPrefix(text, "inf"):
		return math.Inf(1), len("inf")
	case hasPrefix(text, "nan"):
		return math.NaN(), len("nan") + remark(text[len("nan"):])
	}
	return 0, 0
}

// hexadecimal reports whether text begins with "0x" and a number.
func hexadecimal(text string) bool { return hasPrefix(text, "0x") && mantissa(text[2:], 16) > 0 }

// hasPrefix reports whether text begins with the lower-case letters, in either case.
func hasPrefix(text, letters string) bool {
	return len(text) >= len(letters) && strings.EqualFold(text[:len(letters)], letters)
}

// digitWork is the price of reading a digit.
const digitWork = 20

// NumberWork is the price of reading a number from a text, of which n is the result. It is the highest
// for what a float64 cannot hold, and what becomes infinite or 0 therefore.
func NumberWork(n float64, text string) int64 {
	work := int64(len(text)) * digitWork
	if n != 0 && !math.IsInf(n, 0) {
		return work + sizeWork(n)
	}
	text = strings.TrimLeft(text, spaces+"+-")
	size := mantissa(text, 10)
	if strings.Trim(text[:size], "0.") != "" && exponent(text[size:], 'e') > 0 {
		work += 4 * sizeWork(math.MaxFloat64)
	}
	return work
}

// sizeWork is what very large and small numbers cost more than others when they are converted.
func sizeWork(n float64) int64 {
	const usual, power = 64, 10
	if _, size := math.Frexp(n); size > usual || size < -usual {
		return int64(max(size, -size)) * power
	}
	return 0
}

// mantissa is the length of the digits at the beginning of text, with at most one point among
// them.
func mantissa(text string, base int) (length int) {
	digits, point := 0, false
	for ; length < len(text); length++ {
		if text[length] == '.' && !point {
			point = true
		} else if digitOf(text[length]) < base {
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

// exponent is the length of an exponent after the given lower-case letter, or 0 if there is none.
func exponent(text string, letter byte) int {
	if text == "" || text[0]|0x20 != letter {
		return 0
	}
	start := 1
	if len(text) > 1 && (text[1] == '+' || text[1] == '-') {
		start = 2
	}
	end := start
	for end < len(text) && digitOf(text[end]) < 10 {
		end++
	}
	if end == start {
		return 0
	}
	return end
}

// remark is the length of the letters in parentheses that may follow "nan". Nobody writes long ones.
func remark(text string) int {
	if text == "" || text[0] != '(' {
		return 0
	}
	const most = 64
	for i := 1; i < min(len(text), most); i++ {
		if text[i] == ')' {
			return i + 1
		}
		if digitOf(text[i]) >= 36 && text[i] != '_' {
			break
		}
	}
	return 0
}

// parseWhole reads a whole number with a base from 2 to 36, as C's strtoul does. A negative number
// is taken from 2^64.
func parseWhole(text string, base int) (n float64, ok bool) {
	text, _, _ = strings.Cut(text, "\x00")
	text = strings.Trim(text, spaces)
	negative := strings.HasPrefix(text, "-")
	if negative || strings.HasPrefix(text, "+") {
		text = text[1:]
	}
	if base == 16 && hasPrefix(text, "0x") {
		text = text[2:]
	}
	if text == "" {
		return 0, false
	}
	whole, most := uint64(0), uint64(math.MaxUint64)
	overflow := false
	for i := range len(text) {
		digit := digitOf(text[i])
		if digit >= base {
			return 0, false
		}
		overflow = overflow || whole > (most-uint64(digit))/uint64(base)
		whole = whole*uint64(base) + uint64(digit)
	}
	switch {
	case overflow:
		whole = most
	case negative:
		whole = -whole
	}
	return float64(whole), true
}

// digitOf is the value of a digit with any base up to 36, or 36 if c is none.
func digitOf(c byte) int {
	switch {
	case '0' <= c && c <= '9':
		return int(c - '0')
	case 'a' <= c|0x20 && c|0x20 <= 'z':
		return int(c|0x20-'a') + 10
	}
	return 36
}

// Integer is n without its fraction. If that has more than 64 bits, or n is not a number, it is the
// least integer, as on amd64.
func Integer(n float64) int64 {
	if n >= math.MinInt64 && n < -math.MinInt64 {
		return int64(n)
	}
	return math.MinInt64
}

// Unsigned is n without its fraction as an unsigned integer, as on amd64: negative numbers are
// taken from 2^64, and too large ones are 0.
func Unsigned(n float64) uint64 {
	if n >= -math.MinInt64 {
		return uint64(Integer(n+math.MinInt64)) ^ 1<<63
	}
	return uint64(Integer(n))
}
