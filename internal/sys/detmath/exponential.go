package detmath

import "math"

var ln2 = constant{0.6931471805599453, 2.3190468138462996e-17, 5.707708438416212e-34}

// log10e is the base-10 logarithm of e.
var log10e = pair{0.4342944819032518, 1.098319650216765e-17}

const (
	// e^x overflows above maxExponent and underflows to 0 below minExponent.
	maxExponent, minExponent = 709.8, -745.2
	// For x > large, e^-x is negligible compared to e^x. For x < small, x^2 is negligible compared
	// to 1.
	large, small = 40, 1e-9
)

// Exp returns e^x.
func Exp(x float64) float64 {
	if math.IsNaN(x) {
		return x
	}
	return exp(pair{hi: x})
}

func exp(x pair) float64 {
	switch {
	case x.hi > maxExponent:
		return math.Inf(1)
	case x.hi < minExponent:
		return 0
	}
	rest, power := reduceLn2(x)
	return math.Ldexp(pair{hi: 1}.plus(expm1Reduced(rest)).hi, power)
}

// reduceLn2 splits x into power*ln2 + rest, with rest in [-0.35, 0.35].
func reduceLn2(x pair) (rest pair, power int) {
	n := math.Round(x.hi / ln2[0])
	if n == 0 {
		return x, 0
	}
	return ln2.subtractFrom(x, n), int(n)
}

// expm1Reduced returns e^x - 1 for x in [-0.35, 0.35] by evaluating the Taylor series at x/256 and
// squaring 8 times. Terms from x^4 on are small enough for plain float64 arithmetic.
func expm1Reduced(x pair) pair {
	x = x.scaled(1. / 256)
	rest := horner(x.hi, 1./40320, 1./5040, 1./720, 1./120, 1./24)
	sum := sixth.plus(pair{hi: float64(x.hi * rest)})
	sum = pair{hi: 0.5}.plus(x.times(sum))
	em1 := x.plus(x.times(x.times(sum)))
	for range 8 {
		em1 = em1.scaled(2).plus(em1.times(em1))
	}
	return em1
}

// Log returns the natural logarithm of x.
func Log(x float64) float64 {
	if !(x > 0) || math.IsInf(x, 1) {
		return logSpecial(x)
	}
	return log(x).hi
}

// Log10 returns the base-10 logarithm of x.
func Log10(x float64) float64 {
	if !(x > 0) || math.IsInf(x, 1) {
		return logSpecial(x)
	}
	return log(x).times(log10e).hi
}

// logSpecial returns the logarithm for the special cases where x is zero, negative, infinite or
// NaN.
func logSpecial(x float64) float64 {
	switch {
	case x == 0:
		return math.Inf(-1)
	case x < 0:
		return math.NaN()
	}
	return x
}

// log returns the natural logarithm of a positive x. It computes a series approximation and then
// corrects it by comparing the approximation's exponential with x.
func log(x float64) pair {
	x, power := math.Frexp(x)
	if x < math.Sqrt2/2 {
		x, power = 2*x, power-1
	}
	s := (x - 1) / (x + 1)
	series := horner(float64(s*s), 1./15, 1./13, 1./11, 1./9, 1./7, 1./5, 1./3, 1)
	approx := float64(2 * s * series)
	residual := pair{hi: x - 1}.plus(pair{hi: x}.times(expm1Reduced(pair{hi: -approx})))
	residual = residual.minus(pair{hi: float64(residual.hi * residual.hi / 2)})
	return ln2.times(float64(power)).plus(pair{hi: approx}).plus(residual)
}

// Pow returns x^y.
func Pow(x, y float64) float64 {
	switch {
	case y == 0 || x == 1:
		return 1
	case y == 2:
		return x * x
	case math.IsNaN(x) || math.IsNaN(y) || x < 0 && !math.IsInf(x, -1) && y != math.Trunc(y):
		return math.NaN()
	case math.Signbit(x) && isOdd(y):
		return -power(-x, y)
	}
	return power(math.Abs(x), y)
}

func isOdd(y float64) bool {
	const allEven = 1 << 53 // every float64 of at least this magnitude is even
	return math.Abs(y) < allEven && y == math.Trunc(y) && int64(y)&1 != 0
}

// power returns x^y for x >= 0 and y != 0.
func power(x, y float64) float64 {
	if x == 1 {
		return 1
	}
	if x == 0 || math.IsInf(x, 1) || math.IsInf(y, 0) {
		if (x > 1) == (y > 0) {
			return math.Inf(1)
		}
		return 0
	}
	l := log(x)
	switch approx := l.hi * y; {
	case approx > maxExponent:
		return math.Inf(1)
	case approx < minExponent:
		return 0
	}
	return exp(l.times(pair{hi: y}))
}

// Sinh returns the hyperbolic sine of x.
func Sinh(x float64) float64 {
	size := math.Abs(x)
	switch {
	case size < small || math.IsNaN(x):
		return x
	case size > large:
		return math.Copysign(halfExp(size), x)
	}
	em1 := expm1(size)
	return math.Copysign(em1.plus(em1.over(em1.plus(pair{hi: 1}))).hi/2, x)
}

// Cosh returns the hyperbolic cosine of x.
func Cosh(x float64) float64 {
	x = math.Abs(x)
	if !(x <= large) {
		return halfExp(x)
	}
	exp := expm1(x).plus(pair{hi: 1})
	return exp.plus(pair{hi: 1}.over(exp)).hi / 2
}

// Tanh returns the hyperbolic tangent of x.
func Tanh(x float64) float64 {
	size := math.Abs(x)
	switch {
	case size < small || math.IsNaN(x):
		return x
	case size > large/2:
		return math.Copysign(1, x)
	}
	em1 := expm1(2 * size)
	return math.Copysign(em1.over(em1.plus(pair{hi: 2})).hi, x)
}

// expm1 returns e^x - 1 for x in [0, large].
func expm1(x float64) pair {
	rest, power := reduceLn2(pair{hi: x})
	scale := math.Ldexp(1, power)
	return expm1Reduced(rest).scaled(scale).plus(pair{hi: scale - 1})
}

// halfExp returns e^x / 2, which can be finite even if e^x overflows.
func halfExp(x float64) float64 {
	if math.IsNaN(x) || math.IsInf(x, 1) {
		return x
	}
	return exp(ln2.subtractFrom(pair{hi: x}, 1))
}
