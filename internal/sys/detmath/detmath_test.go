package detmath

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"math/big"
	"math/rand/v2"
	"testing"
)

const precision = 250 // bits of precision of the reference results

func exact(f float64) *big.Float { return new(big.Float).SetPrec(precision).SetFloat64(f) }

func fraction(a, b *big.Float) *big.Float { return new(big.Float).SetPrec(precision).Quo(a, b) }

func product(a, b *big.Float) *big.Float { return new(big.Float).SetPrec(precision).Mul(a, b) }

func sum(a, b *big.Float) *big.Float { return new(big.Float).SetPrec(precision).Add(a, b) }

func difference(a, b *big.Float) *big.Float { return new(big.Float).SetPrec(precision).Sub(a, b) }

// series sums a Taylor series. Each term is the previous one times x^|step|, divided by the next
// |step| consecutive integers, which start at n. If step is negative, the signs alternate.
func series(x, first *big.Float, n, step int) *big.Float {
	total, term := new(big.Float).Copy(first), new(big.Float).Copy(first)
	for term.Sign() != 0 && term.MantExp(nil) > -precision {
		for range max(step, -step) {
			term = fraction(product(term, x), exact(float64(n)))
			n++
		}
		if step < 0 {
			term.Neg(term)
		}
		total = sum(total, term)
	}
	return total
}

func exactExp(x *big.Float) *big.Float { return series(x, exact(1), 1, 1) }
func exactSin(x *big.Float) *big.Float { return series(x, x, 2, -2) }
func exactCos(x *big.Float) *big.Float { return series(x, exact(1), 1, -2) }

// exactPi computes pi as 16 arctan(1/5) - 4 arctan(1/239).
func exactPi(bits uint) *big.Float {
	arctan := func(inverse int64) *big.Float {
		whole := func(n int64) *big.Float { return new(big.Float).SetPrec(bits).SetInt64(n) }
		total := whole(0)
		power := whole(1)
		power.Quo(power, whole(inverse))
		for n := int64(1); n < int64(bits); n += 2 {
			term := whole(0).Quo(power, whole(n))
			if n%4 == 3 {
				term.Neg(term)
			}
			total.Add(total, term)
			power.Quo(power, whole(inverse*inverse))
		}
		return total
	}
	a, b := arctan(5), arctan(239)
	a.Mul(a, new(big.Float).SetInt64(16))
	b.Mul(b, new(big.Float).SetInt64(4))
	return a.Sub(a, b)
}

// Nearly all results are correctly rounded, and none is off by more than 0.51 ulp.
func TestResultsAreCorrectlyRounded(t *testing.T) {
	const seed, n = 3, 300
	rnd := rand.New(rand.NewPCG(seed, 4))
	pi := exactPi(precision)
	wrong, all := 0, 0
	check := func(name string, x, got float64, want *big.Float) {
		t.Helper()
		all++
		unit := math.Nextafter(math.Abs(got), math.Inf(1)) - math.Abs(got)
		off, _ := difference(want, exact(got)).Float64()
		if math.Abs(off) > unit/2 {
			wrong++
		}
		if math.Abs(off) > 0.51*unit {
			t.Errorf("%s(%v) is %v, %v ulp off (seed %d)", name, x, got, off/unit, seed)
		}
	}
	// Each inverse function is checked by applying one step of Newton's method to its result.
	for range n {
		x := (rnd.Float64() - 0.5) * math.Pow(2, float64(4-rnd.IntN(40)))
		e := exactExp(exact(x))
		check("exp", x, Exp(x), e)
		if s := fraction(difference(e, fraction(exact(1), e)), exact(2)); x != 0 {
			check("sinh", x, Sinh(x), s)
			c := fraction(sum(e, fraction(exact(1), e)), exact(2))
			check("cosh", x, Cosh(x), c)
			check("tanh", x, Tanh(x), fraction(s, c))
		}
		check("sin", x, Sin(x), exactSin(exact(x)))
		check("cos", x, Cos(x), exactCos(exact(x)))
		check("tan", x, Tan(x), fraction(exactSin(exact(x)), exactCos(exact(x))))

		a := Atan(x)
		s, c := exactSin(exact(a)), exactCos(exact(a))
		check("atan", x, a, sum(exact(a), fraction(difference(product(exact(x), c), s), sum(c, product(exact(x), s)))))

		l := math.Abs(x) * 16
		approx := exactExp(exact(Log(l)))
		log := sum(exact(Log(l)), fraction(difference(exact(l), approx), approx))
		check("log", l, Log(l), log)

		y := (rnd.Float64() - 0.5) * 20
		if power := product(log, exact(y)); math.Abs(y*Log(l)) < 8 {
			check("pow", l, Pow(l, y), exactExp(power))
		}

		part := rnd.Float64()*2 - 1
		a = Asin(part)
		check("asin", part, a, sum(exact(a), fraction(difference(exact(part), exactSin(exact(a))), exactCos(exact(a)))))
		a = Acos(part)
		check("acos", part, a, sum(exact(a), fraction(difference(exactCos(exact(a)), exact(part)), exactSin(exact(a)))))
	}
	if wrong > 3 {
		t.Errorf("%d of %d results are not correctly rounded", wrong, all)
	}
	if d, _ := difference(pi, sum(product(exact(2), exact(halfPi[0])), sum(product(exact(2), exact(halfPi[1])), product(exact(2), exact(halfPi[2]))))).Float64(); math.Abs(d) > 1e-47 {
		t.Errorf("halfPi is off by %v", d)
	}
}

// Argument reduction is exact, so Sin is accurate for arbitrarily large angles.
func TestLargeAngles(t *testing.T) {
	const seed = 5
	rnd := rand.New(rand.NewPCG(seed, 6))
	turn := exactPi(1500)
	turn.Mul(turn, new(big.Float).SetInt64(2))
	for range 100 {
		x := math.Ldexp(rnd.Float64()+1, 8+rnd.IntN(1015))
		turns := new(big.Float).SetPrec(1500).SetFloat64(x)
		turns.Quo(turns, turn)
		whole, _ := turns.Int(nil)
		rest := new(big.Float).SetPrec(1500).SetInt(whole)
		rest.Mul(rest, turn).Sub(new(big.Float).SetPrec(1500).SetFloat64(x), rest)
		want, _ := exactSin(rest.SetPrec(precision)).Float64()
		if got := Sin(x); math.Abs(got-want) > 1e-16 {
			t.Fatalf("Sin(%v) = %v, want %v (seed %d)", x, got, want, seed)
		}
		if got := Sin(-x); math.Abs(got+want) > 1e-16 {
			t.Fatalf("Sin(%v) = %v, want %v (seed %d)", -x, got, -want, seed)
		}
	}
}

// Results are bit-identical on every architecture.
func TestResultsAreDeterministic(t *testing.T) {
	const want = 0xd8065cb13f219319
	rnd := rand.New(rand.NewPCG(9, 10))
	digest := fnv.New64a()
	for range 3_000 {
		x, y := (rnd.Float64()-0.5)*math.Pow(2, float64(rnd.IntN(60)-30)), rnd.Float64()*100
		for _, result := range []float64{
			Exp(x), Log(y), Log10(y), Pow(y, x), Sinh(x), Cosh(x), Tanh(x), Sin(x), Cos(x), Tan(x),
			Asin(y / 100), Acos(y / 100), Atan(x), Atan2(x, y), Mod(x, y),
		} {
			if !math.IsNaN(result) {
				_ = binary.Write(digest, binary.LittleEndian, result)
			}
		}
	}
	if got := digest.Sum64(); got != want {
		t.Errorf("the digest of all results is %#x, want %#x", got, uint64(want))
	}
}

func TestModIsExact(t *testing.T) {
	const seed = 7
	rnd := rand.New(rand.NewPCG(seed, 8))
	for range 20_000 {
		x, y := math.Float64frombits(rnd.Uint64()), math.Float64frombits(rnd.Uint64())
		if rnd.IntN(2) == 0 {
			x, y = float64(rnd.IntN(1000)-500)/4, float64(rnd.IntN(1000)-500)/4
		}
		if got, want := Mod(x, y), math.Mod(x, y); math.Float64bits(got) != math.Float64bits(want) && !(math.IsNaN(got) && math.IsNaN(want)) {
			t.Fatalf("Mod(%v, %v) = %v, want %v (seed %d)", x, y, got, want, seed)
		}
	}
}

// Infinities, NaNs, zeros and extreme values are handled as in C.
func TestSpecialValues(t *testing.T) {
	inf, nan, zero := math.Inf(1), math.NaN(), math.Copysign(0, -1)
	for _, c := range []struct {
		name      string
		got, want float64
	}{
		{"exp(inf)", Exp(inf), inf},
		{"exp(-inf)", Exp(-inf), 0},
		{"exp(nan)", Exp(nan), nan},
		{"exp(710)", Exp(710), inf},
		{"exp(-746)", Exp(-746), 0},
		{"exp(-745)", Exp(-745), 5e-324},
		{"exp(0)", Exp(0), 1},
		{"exp(709.7)", Exp(709.7), 1.6549840276802644e308},
		{"log(0)", Log(0), -inf},
		{"log(-1)", Log(-1), nan},
		{"log(inf)", Log(inf), inf},
		{"log(1)", Log(1), 0},
		{"log(5e-324)", Log(5e-324), -744.4400719213812},
		{"log10(1000)", Log10(1000), 3},
		{"log10(1e300)", Log10(1e300), 300},
		{"pow(0,-1)", Pow(0, -1), inf},
		{"pow(-0,-1)", Pow(zero, -1), -inf},
		{"pow(-0,3)", Pow(zero, 3), zero},
		{"pow(-2,3)", Pow(-2, 3), -8},
		{"pow(-2,0.5)", Pow(-2, 0.5), nan},
		{"pow(nan,0)", Pow(nan, 0), 1},
		{"pow(1,nan)", Pow(1, nan), 1},
		{"pow(-1,inf)", Pow(-1, inf), 1},
		{"pow(0.5,inf)", Pow(0.5, inf), 0},
		{"pow(0.5,-inf)", Pow(0.5, -inf), inf},
		{"pow(-inf,3)", Pow(-inf, 3), -inf},
		{"pow(-inf,-3)", Pow(-inf, -3), zero},
		{"pow(-inf,0.5)", Pow(-inf, 0.5), inf},
		{"pow(10,2)", Pow(10, 2), 100},
		{"pow(10,15)", Pow(10, 15), 1e15},
		{"pow(2,-1074)", Pow(2, -1074), 5e-324},
		{"pow(2,1024)", Pow(2, 1024), inf},
		{"sin(inf)", Sin(inf), nan},
		{"sin(-0)", Sin(zero), zero},
		{"cos(0)", Cos(0), 1},
		{"tan(-0)", Tan(zero), zero},
		{"asin(2)", Asin(2), nan},
		{"asin(1)", Asin(1), math.Pi / 2},
		{"asin(-1)", Asin(-1), -math.Pi / 2},
		{"acos(1)", Acos(1), 0},
		{"acos(-1)", Acos(-1), math.Pi},
		{"acos(nan)", Acos(nan), nan},
		{"atan(inf)", Atan(inf), math.Pi / 2},
		{"atan(-0)", Atan(zero), zero},
		{"atan2(0,-1)", Atan2(0, -1), math.Pi},
		{"atan2(-0,-1)", Atan2(zero, -1), -math.Pi},
		{"atan2(0,0)", Atan2(0, 0), 0},
		{"atan2(inf,-inf)", Atan2(inf, -inf), 3 * math.Pi / 4},
		{"atan2(-1,0)", Atan2(-1, 0), -math.Pi / 2},
		{"atan2(1e308,1e308)", Atan2(1e308, 1e308), math.Pi / 4},
		{"atan2(5e-324,5e-324)", Atan2(5e-324, 5e-324), math.Pi / 4},
		{"atan2(1,nan)", Atan2(1, nan), nan},
		{"sinh(-inf)", Sinh(-inf), -inf},
		{"sinh(710.4)", Sinh(710.4), 1.6663642832806496e308},
		{"cosh(nan)", Cosh(nan), nan},
		{"cosh(-inf)", Cosh(-inf), inf},
		{"tanh(-inf)", Tanh(-inf), -1},
		{"tanh(-0)", Tanh(zero), zero},
		{"tanh(5e-324)", Tanh(5e-324), 5e-324},
		{"sinh(5e-324)", Sinh(5e-324), 5e-324},
		{"sin(5e-324)", Sin(5e-324), 5e-324},
		{"atan(5e-324)", Atan(5e-324), 5e-324},
	} {
		if math.Float64bits(c.got) != math.Float64bits(c.want) && !(math.IsNaN(c.got) && math.IsNaN(c.want)) {
			t.Errorf("%s is %v, want %v", c.name, c.got, c.want)
		}
	}
}

func BenchmarkFunctions(b *testing.B) {
	for name, f := range map[string]func(float64) float64{"exp": Exp, "log": Log, "sin": Sin, "atan": Atan, "tanh": Tanh} {
		b.Run(name, func(b *testing.B) {
			x := 0.1
			for b.Loop() {
				f(x)
				x += 0.001
			}
		})
	}
	b.Run("sin of a large angle", func(b *testing.B) {
		for b.Loop() {
			Sin(1e22)
		}
	})
}
