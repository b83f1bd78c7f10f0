package detmath

import "math"

// Asin returns the arcsine of s. The result is in [-pi/2, pi/2].
func Asin(s float64) float64 {
	if s == 0 {
		return s
	}
	angle, _ := asinAcos(math.Abs(s))
	return math.Copysign(angle.hi, s)
}

// Acos returns the arccosine of c. The result is in [0, pi].
func Acos(c float64) float64 {
	_, angle := asinAcos(math.Abs(c))
	if c < 0 {
		angle = halfPi.pair().scaled(2).minus(angle)
	}
	return angle.hi
}

// asinAcos returns the arcsine and arccosine of s >= 0, or NaNs if s > 1.
func asinAcos(s float64) (asin, acos pair) {
	switch {
	case s <= 0.5:
		asin = asinReduced(pair{hi: s})
		return asin, halfPi.pair().minus(asin)
	case s == 1:
		return halfPi.pair(), pair{}
	case !(s < 1):
		return pair{hi: math.NaN()}, pair{hi: math.NaN()}
	}
	// Near 1, the half-angle formula is more accurate.
	square := float64((1 - s) / 2)
	root := math.Sqrt(square)
	exact := times(root, root)
	acos = asinReduced(plus(root, (square-exact.hi-exact.lo)/(2*root))).scaled(2)
	return halfPi.pair().minus(acos), acos
}

// asinReduced returns the arcsine of s in [0, 0.5]. It computes a Taylor approximation and then
// corrects it by comparing the approximation's sine with s.
func asinReduced(s pair) pair {
	square := float64(s.hi * s.hi)
	series := horner(square, 0.009761609529194078, 0.01155180089613971, 0.01396484375, 0.017352764423076924,
		0.022372159090909092, 0.030381944444444444, 0.044642857142857144, 0.075, 1./6)
	approx := s.hi + float64(float64(s.hi*square)*series)
	residual := s.minus(sine(pair{hi: approx}))
	cosine := math.Sqrt(1 - square)
	step := residual.hi / cosine
	return plus(approx, step-float64(step*step*s.hi/(2*cosine)))
}

// Atan returns the arctangent of t. The result is in [-pi/2, pi/2].
func Atan(t float64) float64 { return Atan2(t, 1) }

// Atan2 returns the angle between the positive x axis and the point (x, y).
func Atan2(y, x float64) float64 {
	if math.IsNaN(x) || math.IsNaN(y) {
		return math.NaN()
	}
	height, width := math.Abs(y), math.Abs(x)
	if larger := max(height, width); math.IsInf(larger, 1) {
		height, width = oneIfInfinite(height), oneIfInfinite(width)
	} else if _, power := math.Frexp(larger); power > 1000 {
		height, width = math.Ldexp(height, -10), math.Ldexp(width, -10) // keeps their sum finite
	} else if power < -900 {
		height, width = math.Ldexp(height, 900), math.Ldexp(width, 900) // avoids underflow
	}
	var angle pair
	if height > 0 {
		angle = atanRatio(height, width)
	}
	if math.Signbit(x) {
		angle = halfPi.pair().scaled(2).minus(angle)
	}
	return math.Copysign(angle.hi, y)
}

func oneIfInfinite(x float64) float64 {
	if math.IsInf(x, 1) {
		return 1
	}
	return 0
}

// atanRatio returns the arctangent of height/width. The result is in [0, pi/2]. At least one
// argument must be nonzero.
func atanRatio(height, width float64) pair {
	if height > width {
		return halfPi.pair().minus(atanRatio(width, height))
	}
	tangent := height / width
	if tangent < small {
		return pair{hi: tangent}
	}
	// Approximate a quarter of the angle with a series, then correct for the remaining error.
	for range 2 {
		tangent /= 1 + math.Sqrt(1+float64(tangent*tangent))
	}
	series := horner(float64(tangent*tangent), 1./13, -1./11, 1./9, -1./7, 1./5, -1./3, 1)
	approx := pair{hi: float64(4 * tangent * series)}
	s, c := sine(approx), cosine(approx)
	x, y := pair{hi: width}, pair{hi: height}
	return approx.plus(y.times(c).minus(x.times(s)).over(x.times(c).plus(y.times(s))))
}
