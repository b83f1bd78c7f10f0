// Package detmath has the elementary functions of mathematics with the same bits on every
// machine.
//
// Those of package math have other last digits on other processors, because some are written in
// assembly, and because Go may add a product without rounding it first. Here each product that is
// added to something is rounded by a conversion, or computed exactly. The functions compute with
// more than 80 bits and round once, so that their results are nearly always the closest float64.
// Those of C's library are, too, but for a few in a hundred at most.
package detmath

import "math"

// pair is the sum of two numbers, of which the second is at most half a unit in the last place of
// the first.
type pair struct{ hi, lo float64 }

// plus is the exact sum of two numbers.
func plus(a, b float64) pair {
	sum := a + b
	other := sum - a
	return pair{sum, (a - (sum - other)) + (b - other)}
}

// times is the exact product of two numbers.
func times(a, b float64) pair {
	product := float64(a * b)
	return pair{product, math.FMA(a, b, -product)}
}

func (p pair) plus(q pair) pair {
	sum, low := plus(p.hi, q.hi), plus(p.lo, q.lo)
	sum = plus(sum.hi, sum.lo+low.hi)
	return plus(sum.hi, sum.lo+low.lo)
}

func (p pair) minus(q pair) pair { return p.plus(pair{-q.hi, -q.lo}) }

func (p pair) times(q pair) pair {
	product := times(p.hi, q.hi)
	return plus(product.hi, product.lo+(float64(p.hi*q.lo)+float64(p.lo*q.hi)))
}

func (p pair) over(q pair) pair {
	quotient := p.hi / q.hi
	rest := p.minus(q.times(pair{hi: quotient}))
	return plus(quotient, rest.hi/q.hi)
}

// scaled is p times a power of two.
func (p pair) scaled(power float64) pair { return pair{float64(p.hi * power), float64(p.lo * power)} }

// constant is a number in three pieces, with about 160 bits.
type constant [3]float64

// pair is the constant without its last piece.
func (c constant) pair() pair { return pair{c[0], c[1]} }

// times is the product with a whole number.
func (c constant) times(n float64) pair {
	return times(n, c[0]).plus(times(n, c[1])).plus(pair{hi: float64(n * c[2])})
}

// takenFrom is x without n times the constant. It has its full precision where nearly nothing is
// left.
func (c constant) takenFrom(x pair, n float64) pair {
	first, second := times(n, c[0]), times(n, c[1])
	rest := plus(x.hi, -first.hi).plus(pair{hi: x.lo}).minus(pair{hi: first.lo})
	return rest.minus(second).minus(pair{hi: float64(n * c[2])})
}

// horner is the polynomial of x with the given coefficients, that of the highest power first.
func horner(x float64, coefficients ...float64) (sum float64) {
	for _, c := range coefficients {
		sum = float64(sum*x) + c
	}
	return sum
}

// sixth is 1/6.
var sixth = pair{1. / 6, 9.25185853854297e-18}
