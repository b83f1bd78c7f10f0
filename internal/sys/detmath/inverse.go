package detmath

import "math"

// Asin is the angle between -pi/2 and pi/2 that has the sine s.
func Asin(s float64) float64 {
	if s == 0 {
		return s
	}
	angle, _ := inverses(math.Abs(s))
	return math.Copysign(angle.hi, s)
}

// Acos is the angle between 0 and pi that has the cosine c.
func Acos(c float64) float64 {
	_, angle := inverses(math.Abs(c))
	if c < 0 {
		angle = quarter.pair().scaled(2).minus(angle)
	}
	return angle.hi
}

// inverses returns the angles between 0 and pi/2 that have s as their sine and as their cosine. They
// are not numbers if s is above 1.
func inverses(s float64) (asin, acos pair) {
	switch {
	case s <= 0.5:
		asin = angleOf(pair{hi: s})
		return asin, quarter.pair().minus(asin)
	case s == 1:
		return quarter.pair(), pair{}
	case !(s < 1):
		return pair{hi: math.NaN()}, pair{hi: math.NaN()}
	}
	// Near 1 the sine of half of the rest up to pi/2 says more.
	square := float64((1 - s) / 2)
	root := math.Sqrt(square)
	exact := times(root, root)
	acos = angleOf(plus(root, (square-exact.hi-exact.lo)/(2*root))).scaled(2)
	return quarter.pair().minus(acos), acos
}

// angleOf is the angle that has the sine s, which is between 0 and 0.5. It corrects the first terms
// of the Taylor series by how much their sine is wrong.
func angleOf(s pair) pair {
	square := float64(s.hi * s.hi)
	series := horner(square, 0.009761609529194078, 0.01155180089613971, 0.01396484375, 0.017352764423076924,
		0.022372159090909092, 0.030381944444444444, 0.044642857142857144, 0.075, 1./6)
	near := s.hi + float64(float64(s.hi*square)*series)
	wrong := s.minus(sine(pair{hi: near}))
	cosine := math.Sqrt(1 - square)
	step := wrong.hi / cosine
	return plus(near, step-float64(step*step*s.hi/(2*cosine)))
}

// Atan is the angle between -pi/2 and pi/2 that has the tangent t.
func Atan(t float64) float64 { return Atan2(t, 1) }

// Atan2 is the angle between the x axis and the direction to the point (x, y).
func Atan2(y, x float64) float64 {
	if math.IsNaN(x) || math.IsNaN(y) {
		return math.NaN()
	}
	height, width := math.Abs(y), math.Abs(x)
	if most := max(height, width); math.IsInf(most, 1) {
		height, width = oneIfInfinite(height), oneIfInfinite(width)
	} else if _, power := math.Frexp(most); power > 1000 {
		height, width = math.Ldexp(height, -10), math.Ldexp(width, -10) // so that their sum is finite
	}
	var angle pair
	if height > 0 {
		angle = directionOf(height, width)
	}
	if math.Signbit(x) {
		angle = quarter.pair().scaled(2).minus(angle)
	}
	return math.Copysign(angle.hi, y)
}

func oneIfInfinite(x float64) float64 {
	if math.IsInf(x, 1) {
		return 1
	}
	return 0
}

// directionOf is the angle of a right triangle with these sides, between 0 and pi/2. The height lies
// opposite. One side at least is not 0.
func directionOf(height, width float64) pair {
	if height > width {
		return quarter.pair().minus(directionOf(width, height))
	}
	tangent := height / width
	if tangent < small {
		return pair{hi: tangent}
	}
	// The first terms of a series for a quarter of the angle are corrected by the angle between their
	// direction and the right one.
	for range 2 {
		tangent /= 1 + math.Sqrt(1+float64(tangent*tangent))
	}
	series := horner(float64(tangent*tangent), 1./13, -1./11, 1./9, -1./7, 1./5, -1./3, 1)
	near := pair{hi: float64(4 * tangent * series)}
	s, c := sine(near), cosine(near)
	x, y := pair{hi: width}, pair{hi: height}
	return near.plus(y.times(c).minus(x.times(s)).over(x.times(c).plus(y.times(s))))
}
