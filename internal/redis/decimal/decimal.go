// Package decimal parses integers in command arguments and stored values exactly as Redis does.
package decimal

import "math"

// Parse parses a 64-bit decimal integer in canonical form: digits with an optional leading minus
// sign. It rejects a plus sign, leading zeros, spaces and "-0".
func Parse[T string | []byte](text T) (n int64, ok bool) {
	digits := text
	negative := len(text) > 0 && text[0] == '-'
	if negative {
		digits = text[1:]
	}
	const maxDigits = 19 // length of MaxInt64; any 19-digit number fits in a uint64
	if len(digits) == 0 || len(digits) > maxDigits || digits[0] == '0' && len(text) > 1 {
		return 0, false
	}
	var u uint64
	for i := range len(digits) {
		c := digits[i]
		if c < '0' || c > '9' {
			return 0, false
		}
		u = u*10 + uint64(c-'0')
	}
	switch {
	case negative && u <= -math.MinInt64:
		return -int64(u), true
	case negative || u > math.MaxInt64:
		return 0, false
	}
	return int64(u), true
}

// FormatBool returns "1" or "0", as in INFO fields.
func FormatBool(b bool) string {
	if b {
		return "1"
	}
	return "0"
}
