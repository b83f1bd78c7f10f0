package detmath

import (
	"math"
	"math/bits"
)

var halfPi = constant{1.5707963267948966, 6.123233995736766e-17, -1.4973849048591698e-33}

// twoOverPi holds the fractional bits of 2/pi, preceded by 64 zero bits.
var twoOverPi = [...]uint64{
	0,
	0xa2f9836e4e441529, 0xfc2757d1f534ddc0, 0xdb6295993c439041, 0xfe5163abdebbc561, 0xb7246e3a424dd2e0,
	0x06492eea09d1921c, 0xfe1deb1cb129a73e, 0xe88235f52ebb4484, 0xe99c7026b45f7e41, 0x3991d639835339f4,
	0x9c845f8bbdf9283b, 0x1ff897ffde05980f, 0xef2f118b5a0a6d1f, 0x6d367ecf27cb09b7, 0x4f463f669e5fea2d,
	0x7527bac7ebe5f17b, 0x3d0739f78a5292ea, 0x6bfb5fb11f8d5d08, 0x56033046fc7b6bab, 0xf0cfbc209af4361d,
}

// Sin returns the sine of an angle in radians.
func Sin(angle float64) float64 {
	if angle == 0 {
		return angle
	}
	rest, quarters := reduce(angle)
	return sineInQuadrant(rest, quarters).hi
}

// Cos returns the cosine of an angle in radians.
func Cos(angle float64) float64 {
	rest, quarters := reduce(angle)
	return sineInQuadrant(rest, quarters+1).hi
}

// Tan returns the tangent of an angle in radians.
func Tan(angle float64) float64 {
	if angle == 0 {
		return angle
	}
	rest, quarters := reduce(angle)
	return sineInQuadrant(rest, quarters).over(sineInQuadrant(rest, quarters+1)).hi
}

// reduce splits an angle into quarters*pi/2 + rest, with rest in [-pi/4, pi/4].
func reduce(angle float64) (rest pair, quarters int) {
	const maxDirect = 1000 // halfPi is not precise enough for larger angles
	switch {
	case math.IsInf(angle, 0) || math.IsNaN(angle):
		return pair{hi: math.NaN()}, 0
	case angle > maxDirect:
		return reduceLarge(angle)
	case angle < -maxDirect:
		rest, quarters = reduceLarge(-angle)
		return pair{-rest.hi, -rest.lo}, -quarters
	}
	n := math.Round(angle / halfPi[0])
	if n == 0 {
		return pair{hi: angle}, 0
	}
	return halfPi.subtractFrom(pair{hi: angle}, n), int(n)
}

// reduceLarge is the variant of reduce for angles above 1000. It uses Payne-Hanek reduction, which
// skips the bits of 2/pi that contribute only whole turns or are lost in rounding.
func reduceLarge(angle float64) (rest pair, quarters int) {
	n, power := decompose(angle)
	first := power - 2 + 64 // index in twoOverPi of the first bit that contributes less than a turn
	var product [4]uint64
	carry := uint64(0)
	for i := len(product) - 1; i >= 0; i-- {
		word, shift := i+first/64, first%64
		digits := twoOverPi[word]<<shift | twoOverPi[word+1]>>(64-shift)
		high, low := bits.Mul64(n, digits)
		low, over := bits.Add64(low, carry, 0)
		product[i], carry = low, high+over
	}
	// The product is the remaining fraction of a turn. Its top two bits are the quadrant, and the
	// third bit is used to round to the nearest quadrant boundary.
	quarters = int((product[0]>>61 + 1) >> 1)
	part := pair{hi: math.Ldexp(float64(int64(product[0]<<2)>>32), -32)}
	for i, chunk := range [...]uint64{
		product[0]<<2 | product[1]>>62, product[1] >> 30, product[1]<<2 | product[2]>>62, product[2] >> 30,
	} {
		part = part.plus(pair{hi: math.Ldexp(float64(uint32(chunk)), -32*(i+2))})
	}
	return part.times(halfPi.pair()), quarters
}

// sineInQuadrant returns the sine of x + quarters*pi/2.
func sineInQuadrant(x pair, quarters int) (s pair) {
	if quarters&1 == 0 {
		s = sine(x)
	} else {
		s = cosine(x)
	}
	if quarters&2 != 0 {
		return pair{-s.hi, -s.lo}
	}
	return s
}

// sine evaluates the Taylor series of the sine for x in [-pi/4, pi/4]. Terms from x^7 on are small
// enough for plain float64 arithmetic.
func sine(x pair) pair {
	square := x.times(x)
	rest := horner(square.hi, -1./121645100408832000, 1./355687428096000, -1./1307674368000, 1./6227020800, -1./39916800, 1./362880, -1./5040)
	sum := pair{1. / 120, 1.1564823173178714e-19}.plus(pair{hi: float64(square.hi * rest)})
	sum = square.times(sum).minus(sixth)
	return x.plus(x.times(square.times(sum)))
}

// cosine evaluates the Taylor series of the cosine for x in [-pi/4, pi/4].
func cosine(x pair) pair {
	square := x.times(x)
	rest := horner(square.hi, 1./2432902008176640000, -1./6402373705728000, 1./20922789888000, -1./87178291200, 1./479001600, -1./3628800, 1./40320, -1./720)
	sum := pair{1. / 24, 2.3129646346357427e-18}.plus(pair{hi: float64(square.hi * rest)})
	sum = pair{hi: -0.5}.plus(square.times(sum))
	return pair{hi: 1}.plus(square.times(sum))
}
