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

// Two kinds of floating-point numbers are read here. Scores and places are doubles. INCRBYFLOAT
// calculates as Redis on amd64 does, in the 80-bit format of the x87: a mantissa of 64 bits,
// rounded to even, and binary exponents up to 2^14. The result is written with at most 17 decimals.
const (
	floatMantissa = 64
	floatMaxExp   = 1 << 14        // of a mantissa in [0.5, 1)
	floatMinExp   = 4 - 64 - 1<<14 // that of the smallest subnormal number
	floatDecimals = 17
	floatMaxText  = 5*1024 - 1 // longer texts are no numbers
	floatWork     = 100        // the price of a byte that is read or written as a number
)

// keptFloat reads a number that a key or a field has.
func keptFloat(tx *store.Tx, text []byte) (*big.Float, bool) {
	tx.Spend(floatWork * int64(min(len(text), floatMaxText)))
	return parseFloat(text)
}

// floatSum is the sum of two numbers as a text.
func floatSum(tx *store.Tx, a, b *big.Float) ([]byte, error) {
	if a.IsInf() || b.IsInf() {
		return nil, resp.ErrNaN
	}
	sum := new(big.Float).SetPrec(floatMantissa).Add(a, b)
	if sum.MantExp(nil) > floatMaxExp {
		return nil, resp.ErrNaN
	}
	text := floatText(sum)
	tx.Spend(floatWork * int64(len(text)))
	return text, nil
}

// parseFloat reads a number in any form that C's strtold accepts, except "nan" and numbers that are
// too large or too small for the format.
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

// onlyZeros reports whether the mantissa of a number is 0 as it is written.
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

// floatText writes n without exponent and without zeros at the end.
func floatText(n *big.Float) []byte {
	text := n.Append(make([]byte, 0, 32), 'f', floatDecimals)
	text = bytes.TrimRight(text, "0")
	text = bytes.TrimSuffix(text, []byte("."))
	if string(text) == "-0" {
		return []byte("0")
	}
	return text
}

// parseDouble reads a number in any form that C's strtod accepts, except "nan", numbers that are
// too large or too small for the format, and spaces.
func parseDouble(text []byte) (float64, bool) {
	f, exact, ok := readDouble(text)
	return f, ok && exact
}

// readDouble reads a number in any form that C's strtod accepts, except "nan" and spaces. It is not
// exact if a number that is too large became infinite, or one that is too small became 0.
func readDouble(text []byte) (f float64, exact, ok bool) {
	digits, base := bytes.TrimLeft(text, "+-"), 10
	if len(digits) > 1 && digits[0] == '0' && lower(digits[1]) == 'x' {
		digits, base = digits[2:], 16
		if !bytes.ContainsAny(digits, "pP") { // Go wants an exponent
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

// intText is n as the bytes of a value.
func intText(n int64) []byte { return strconv.AppendInt(make([]byte, 0, 20), n, 10) }

// parseFrom reads an integer that is not below least. err is the error for everything else.
func parseFrom(least int64, text []byte, err error) (int64, error) {
	n, ok := decimal.Parse(text)
	if !ok || n < least {
		return 0, err
	}
	return n, nil
}

// parseUpTo reads an integer from 0 to most. err is the error for other integers.
func parseUpTo(most int64, text []byte, err error) (int64, error) {
	n, notInteger := resp.ParseInt(text)
	if notInteger != nil {
		return 0, notInteger
	}
	if n < 0 || n > most {
		return 0, err
	}
	return n, nil
}
