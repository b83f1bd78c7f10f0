package command

import (
	"bytes"
	"errors"
	"math"
	"math/big"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// This file parses two kinds of floating-point numbers. Scores and coordinates are doubles. Like
// Redis on amd64, INCRBYFLOAT uses the 80-bit x87 format, which has a 64-bit mantissa, rounds to
// even, and allows binary exponents up to 2^14. Its results have at most 17 decimal places.
const (
	floatMantissa = 64
	floatMaxExp   = 1 << 14        // largest exponent, for a mantissa in [0.5, 1)
	floatMinExp   = 4 - 64 - 1<<14 // exponent of the smallest subnormal number
	floatDecimals = 17
	floatMaxText  = 5*1024 - 1 // longer strings are rejected
	floatWork     = 100        // cost per byte parsed or formatted
)

func parseStoredFloat(tx *store.Tx, text []byte) (*big.Float, bool) {
	tx.Spend(floatWork * int64(min(len(text), floatMaxText)))
	return parseFloat(text)
}

// floatSum returns a + b in decimal form.
func floatSum(tx *store.Tx, a, b *big.Float) ([]byte, error) {
	if a.IsInf() || b.IsInf() {
		return nil, resp.ErrNaN
	}
	sum := new(big.Float).SetPrec(floatMantissa).Add(a, b)
	if sum.MantExp(nil) > floatMaxExp {
		return nil, resp.ErrNaN
	}
	text := formatFloat(sum)
	tx.Spend(floatWork * int64(len(text)))
	return text, nil
}

// parseFloat accepts the syntax of C's strtold but rejects "nan", overflow and underflow.
func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) == 0 || len(b) > floatMaxText {
		return nil, false
	}
	digits := b
	if b[0] == '-' || b[0] == '+' {
		digits = b[1:]
	}
	if is(digits, "inf") || is(digits, "infinity") {
		return new(big.Float).SetInf(b[0] == '-'), true
	}
	base, allowed := 10, "0123456789.eE+-"
	if len(digits) > 1 && digits[0] == '0' && lower(digits[1]) == 'x' {
		base, allowed, digits = 16, "0123456789abcdefABCDEF.pP+-", digits[2:]
	}
	if len(digits) == 0 || digits[0] == '+' || digits[0] == '-' || len(bytes.Trim(digits, allowed)) > 0 {
		return nil, false
	}
	n, _, err := new(big.Float).SetPrec(floatMantissa).Parse(string(digits), base)
	if err != nil || n.IsInf() || n.MantExp(nil) > floatMaxExp {
		return nil, false
	}
	tiny := n.Sign() == 0 || n.MantExp(nil) < floatMinExp
	if tiny && !onlyZeros(digits, base) {
		return nil, false
	}
	if b[0] == '-' {
		n.Neg(n)
	}
	return n, true
}

// onlyZeros reports whether all digits of a number's mantissa are zero.
func onlyZeros(digits []byte, base int) bool {
	exponent := "eE"
	if base == 16 {
		exponent = "pP"
	}
	if end := bytes.IndexAny(digits, exponent); end >= 0 {
		digits = digits[:end]
	}
	return len(bytes.Trim(digits, "0.")) == 0
}

// formatFloat formats n without an exponent or trailing zeros.
func formatFloat(n *big.Float) []byte {
	text := n.Append(make([]byte, 0, 32), 'f', floatDecimals)
	text = bytes.TrimRight(text, "0")
	text = bytes.TrimSuffix(text, []byte("."))
	if string(text) == "-0" {
		return []byte("0")
	}
	return text
}

// parseDouble accepts the same syntax as C's strtod, but rejects "nan", spaces, and numbers that
// overflow or underflow.
func parseDouble(text []byte) (float64, bool) {
	f, exact, ok := readDouble(text)
	return f, ok && exact
}

// readDouble is like parseDouble, but accepts numbers that overflow to infinity or underflow to 0.
// For those numbers, the "exact" result is false.
func readDouble(text []byte) (f float64, exact, ok bool) {
	digits, base := bytes.TrimLeft(text, "+-"), 10
	if len(digits) > 1 && digits[0] == '0' && lower(digits[1]) == 'x' {
		digits, base = digits[2:], 16
		if !bytes.ContainsAny(digits, "pP") { // strconv requires an exponent
			text = append(bytes.Clone(text), "p0"...)
		}
	}
	if bytes.IndexByte(text, '_') >= 0 {
		return 0, false, false
	}
	f, err := strconv.ParseFloat(string(text), 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) || math.IsNaN(f) {
		return 0, false, false
	}
	return f, err == nil && (f != 0 || onlyZeros(digits, base)), true
}

func formatInt(n int64) []byte { return strconv.AppendInt(make([]byte, 0, 20), n, 10) }

// parseAtLeast parses an integer. It returns err if the text is invalid or the integer is less than
// minValue.
func parseAtLeast(minValue int64, text []byte, err error) (int64, error) {
	n, ok := decimal.Parse(text)
	if !ok || n < minValue {
		return 0, err
	}
	return n, nil
}

// parseUpTo parses an integer from 0 to maxValue. It returns err if the integer is out of range.
func parseUpTo(maxValue int64, text []byte, err error) (int64, error) {
	n, notInteger := resp.ParseInt(text)
	if notInteger != nil {
		return 0, notInteger
	}
	if n < 0 || n > maxValue {
		return 0, err
	}
	return n, nil
}
