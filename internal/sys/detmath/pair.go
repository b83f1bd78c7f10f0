// Package detmath implements elementary math functions with bit-identical results on every machine.
//
// The results of package math differ in the last digits between architectures, because some
// functions are written in assembly and because Go may fuse a multiplication and an addition. In
// this package, every product that feeds an addition is either rounded by an explicit conversion or
// computed exactly. The functions work with more than 80 bits of precision and round once, so
// results are almost always correctly rounded. They differ from the C library's results only where
// those are not correctly rounded, which happens in a few percent of cases at most.
package detmath

import "math"

// pair is a double-double number hi + lo, where lo is at most half an ulp of hi.
type pair struct{ hi, lo float64 }

// plus returns the exact sum of a and b.
func plus(a, b float64) pair {
	sum := a + b
	other := sum - a
	return pair{sum, (a - (sum - other)) + (b - other)}
}

// times returns the exact product of a and b.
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

// scaled returns p times power, which must be a power of two.
func (p pair) scaled(power float64) pair { return pair{float64(p.hi * power), float64(p.lo * power)} }

// constant is a triple-double number with about 160 bits of precision.
type constant [3]float64

// pair truncates c to a double-double.
func (c constant) pair() pair { return pair{c[0], c[1]} }

// times returns c times the integer n.
func (c constant) times(n float64) pair {
	return times(n, c[0]).plus(times(n, c[1])).plus(pair{hi: float64(n * c[2])})
}

// subtractFrom returns x - n*c, keeping full precision under heavy cancellation.
func (c constant) subtractFrom(x pair, n float64) pair {
	first, second := times(n, c[0]), times(n, c[1])
	rest := plus(x.hi, -first.hi).plus(pair{hi: x.lo}).minus(pair{hi: first.lo})
	return rest.minus(second).minus(pair{hi: float64(n * c[2])})
}

// horner evaluates a polynomial at x. Coefficients are in order of decreasing degree.
func horner(x float64, coefficients ...float64) (sum float64) {
	for _, c := range coefficients {
		sum = float64(sum*x) + c
	}
	return sum
}

var sixth = pair{1. / 6, 9.25185853854297e-18}
