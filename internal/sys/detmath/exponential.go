package detmath

import "math"

// ln2 is the natural logarithm of 2.
var ln2 = constant{0.6931471805599453, 2.3190468138462996e-17, 5.707708438416212e-34}

// log10e is the decimal logarithm of e.
var log10e = pair{0.4342944819032518, 1.098319650216765e-17}

const (
	// maxExponent is above all x whose e^x is finite, and minExponent is below all whose e^x is
	// not 0.
	maxExponent, minExponent = 709.8, -745.2
	// large is an x for which e^-x is nothing beside e^x, and small one for which x^2 is nothing
	// beside 1.
	large, small = 40, 1e-9
)

// Exp is e^x.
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
	rest, power := halvings(x)
	return math.Ldexp(pair{hi: 1}.plus(growth(rest)).hi, power)
}

// halvings takes multiples of ln 2 away from x until it is between -0.35 and 0.35.
func halvings(x pair) (rest pair, power int) {
	n := math.Round(x.hi / ln2[0])
	if n == 0 {
		return x, 0
	}
	return ln2.takenFrom(x, n), int(n)
}

// growth is e^x - 1 for an x between -0.35 and 0.35: the Taylor series of x/256, squared 8 times.
// Its terms from x^4 on are small enough to be computed with 53 bits.
func growth(x pair) pair {
	x = x.scaled(1. / 256)
	rest := horner(x.hi, 1./40320, 1./5040, 1./720, 1./120, 1./24)
	sum := sixth.plus(pair{hi: float64(x.hi * rest)})
	sum = pair{hi: 0.5}.plus(x.times(sum))
	grown := x.plus(x.times(x.times(sum)))
	for range 8 {
		grown = grown.scaled(2).plus(grown.times(grown))
	}
	return grown
}

// Log is the natural logarithm of x.
func Log(x float64) float64 {
	if !(x > 0) || math.IsInf(x, 1) {
		return logOfNone(x)
	}
	return log(x).hi
}

// Log10 is the decimal logarithm of x.
func Log10(x float64) float64 {
	if !(x > 0) || math.IsInf(x, 1) {
		return logOfNone(x)
	}
	return log(x).times(log10e).hi
}

// logOfNone is the logarithm of what is not a positive number.
func logOfNone(x float64) float64 {
	switch {
	case x == 0:
		return math.Inf(-1)
	case x < 0:
		return math.NaN()
	}
	return x
}

// log is the natural logarithm of a positive number. It corrects the first terms of a series by how
// much their power of e is wrong.
func log(x float64) pair {
	x, power := math.Frexp(x)
	if x < math.Sqrt2/2 {
		x, power = 2*x, power-1
	}
	s := (x - 1) / (x + 1)
	series := horner(float64(s*s), 1./15, 1./13, 1./11, 1./9, 1./7, 1./5, 1./3, 1)
	near := float64(2 * s * series)
	wrong := pair{hi: x - 1}.plus(pair{hi: x}.times(growth(pair{hi: -near})))
	wrong = wrong.minus(pair{hi: float64(wrong.hi * wrong.hi / 2)})
	return ln2.times(float64(power)).plus(pair{hi: near}).plus(wrong)
}

// Pow is x^y.
func Pow(x, y float64) float64 {
	switch {
	case y == 0 || x == 1:
		return 1
	case y == 2:
		return x * x
	case math.IsNaN(x) || math.IsNaN(y) || x < 0 && !math.IsInf(x, -1) && y != math.Trunc(y):
		return math.NaN()
	case math.Signbit(x) && odd(y):
		return -power(-x, y)
	}
	return power(math.Abs(x), y)
}

func odd(y float64) bool {
	const allEven = 1 << 53 // all numbers from here on are even
	return math.Abs(y) < allEven && y == math.Trunc(y) && int64(y)&1 != 0
}

// power is x^y for an x that is not negative, and an y other than 0.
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
	switch about := l.hi * y; {
	case about > maxExponent:
		return math.Inf(1)
	case about < minExponent:
		return 0
	}
	return exp(l.times(pair{hi: y}))
}

// Sinh is the hyperbolic sine.
func Sinh(x float64) float64 {
	size := math.Abs(x)
	switch {
	case size < small || math.IsNaN(x):
		return x
	case size > large:
		return math.Copysign(halfOfExp(size), x)
	}
	grown := grownBy(size)
	return math.Copysign(grown.plus(grown.over(grown.plus(pair{hi: 1}))).hi/2, x)
}

// Cosh is the hyperbolic cosine.
func Cosh(x float64) float64 {
	x = math.Abs(x)
	if !(x <= large) {
		return halfOfExp(x)
	}
	exp := grownBy(x).plus(pair{hi: 1})
	return exp.plus(pair{hi: 1}.over(exp)).hi / 2
}

// Tanh is the hyperbolic tangent.
func Tanh(x float64) float64 {
	size := math.Abs(x)
	switch {
	case size < small || math.IsNaN(x):
		return x
	case size > large/2:
		return math.Copysign(1, x)
	}
	grown := grownBy(2 * size)
	return math.Copysign(grown.over(grown.plus(pair{hi: 2})).hi, x)
}

// grownBy is e^x - 1 for an x from 0 to large.
func grownBy(x float64) pair {
	rest, power := halvings(pair{hi: x})
	scale := math.Ldexp(1, power)
	return growth(rest).scaled(scale).plus(pair{hi: scale - 1})
}

// halfOfExp is e^x / 2, which can be finite where e^x is not.
func halfOfExp(x float64) float64 {
	if math.IsNaN(x) || math.IsInf(x, 1) {
		return x
	}
	return exp(ln2.takenFrom(pair{hi: x}, 1))
}
