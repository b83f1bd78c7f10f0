package detmath

import (
	"math"
	"math/bits"
)

// Mod returns the remainder of x/y with the sign of x. Like math.Mod it is exact, but it stays fast
// when x is much larger than y.
func Mod(x, y float64) float64 {
	switch {
	case y == 0 || math.IsInf(x, 0) || math.IsNaN(x) || math.IsNaN(y):
		return math.NaN()
	case math.Abs(x) < math.Abs(y):
		return x
	}
	rest, shift := decompose(x)
	divisor, power := decompose(y)
	rest %= divisor
	for shift -= power; shift > 0; shift -= 64 {
		step := min(shift, 64)
		rest = bits.Rem64(rest>>(64-step), rest<<step, divisor)
	}
	return math.Copysign(math.Ldexp(float64(rest), power), x)
}

// decompose returns a 53-bit integer n and an exponent, power, such that |x| = n * 2^power.
func decompose(x float64) (n uint64, power int) {
	fraction, power := math.Frexp(math.Abs(x))
	return uint64(fraction * (1 << 53)), power - 53
}
