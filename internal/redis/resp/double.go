package resp

import (
	"bytes"
	"math"
	"strconv"
)

// maxExactInt is the limit for integer formatting: a whole number of smaller magnitude is formatted
// as an integer.
const maxExactInt = 1 << 62

// AppendDouble appends f as Redis 7.2 formats it, using the fewest digits that round-trip and an
// exponent only to avoid long runs of zeros. (Redis 7.0 writes 17 digits.)
func AppendDouble(dst []byte, f float64) []byte {
	switch {
	case math.IsInf(f, 1):
		return append(dst, "inf"...)
	case math.IsInf(f, -1):
		return append(dst, "-inf"...)
	case math.IsNaN(f):
		return append(dst, "nan"...)
	case f == 0 && math.Signbit(f):
		return append(dst, "-0"...)
	case math.Abs(f) < maxExactInt && f == math.Trunc(f):
		return strconv.AppendInt(dst, int64(f), 10)
	}
	var scratch [32]byte
	mantissa, exponent, _ := bytes.Cut(strconv.AppendFloat(scratch[:0], math.Abs(f), 'e', -1, 64), []byte{'e'})
	power, _ := strconv.Atoi(string(exponent)) // exponent of the first digit; Atoi cannot fail
	digits := max(1, len(mantissa)-1)          // number of digits, excluding the decimal point
	last := power - digits + 1                 // exponent of the last digit
	if (last >= 0 && last < 8) || (last < 0 && (last > -7 || (-4 < power && power < 4))) {
		return strconv.AppendFloat(dst, f, 'f', -1, 64)
	}
	if f < 0 {
		dst = append(dst, '-')
	}
	dst = append(dst, mantissa...)
	dst = append(dst, 'e', exponent[0])
	return strconv.AppendInt(dst, int64(max(power, -power)), 10)
}
