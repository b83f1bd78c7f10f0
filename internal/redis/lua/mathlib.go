package lua

import (
	"math"

	"github.com/holdfast/holdfast/internal/sys/detmath"
)

// MathLibrary returns the math library of Redis 7.0.
func (s *State) MathLibrary() *Table {
	library := s.Library(
		Member{"abs", mathUnary(math.Abs, cheapWork)}, Member{"acos", mathUnary(detmath.Acos, expensiveWork)},
		Member{"asin", mathUnary(detmath.Asin, expensiveWork)}, Member{"atan2", mathBinary(detmath.Atan2, expensiveWork)},
		Member{"atan", mathUnary(detmath.Atan, expensiveWork)}, Member{"ceil", mathUnary(math.Ceil, cheapWork)},
		Member{"cosh", mathUnary(detmath.Cosh, expensiveWork)}, Member{"cos", mathUnary(detmath.Cos, expensiveWork)},
		Member{"deg", mathUnary(func(x float64) float64 { return x / degree }, cheapWork)},
		Member{"exp", mathUnary(detmath.Exp, expensiveWork)}, Member{"floor", mathUnary(math.Floor, cheapWork)},
		Member{"fmod", mathBinary(detmath.Mod, expensiveWork)}, Member{"frexp", mathFrexp}, Member{"ldexp", mathLdexp},
		Member{"log10", mathUnary(detmath.Log10, expensiveWork)}, Member{"log", mathUnary(detmath.Log, expensiveWork)},
		Member{"max", mathExtremum(func(a, b float64) bool { return a > b })},
		Member{"min", mathExtremum(func(a, b float64) bool { return a < b })},
		Member{"modf", mathModf}, Member{"pow", mathBinary(detmath.Pow, expensiveWork)},
		Member{"rad", mathUnary(func(x float64) float64 { return x * degree }, cheapWork)},
		Member{"random", mathRandom}, Member{"randomseed", mathRandomseed},
		Member{"sinh", mathUnary(detmath.Sinh, expensiveWork)}, Member{"sin", mathUnary(detmath.Sin, expensiveWork)},
		Member{"sqrt", mathUnary(math.Sqrt, cheapWork)}, Member{"tanh", mathUnary(detmath.Tanh, expensiveWork)},
		Member{"tan", mathUnary(detmath.Tan, expensiveWork)},
	)
	library.SetField("pi", Number(math.Pi))
	library.SetField("huge", Number(math.Inf(1)))
	library.SetField("mod", library.Field("fmod"))
	return library
}

const (
	// degree is one degree in radians.
	degree float64 = math.Pi / 180

	cheapWork, expensiveWork = 5, 500 // work per call
)

func mathUnary(f func(x float64) float64, work int64) Builtin {
	return func(s *State, args []Value) ([]Value, error) {
		a := s.Arguments(args)
		x := a.Number(1)
		if a.Err != nil {
			return nil, a.Err
		}
		s.Spend(work)
		return s.Return(Number(f(x))), nil
	}
}

func mathBinary(f func(x, y float64) float64, work int64) Builtin {
	return func(s *State, args []Value) ([]Value, error) {
		a := s.Arguments(args)
		x, y := a.Number(1), a.Number(2)
		if a.Err != nil {
			return nil, a.Err
		}
		s.Spend(work)
		return s.Return(Number(f(x, y))), nil
	}
}

// mathExtremum returns the builtin for math.min or math.max, depending on the comparison function.
func mathExtremum(better func(a, b float64) bool) Builtin {
	return func(s *State, args []Value) ([]Value, error) {
		a := s.Arguments(args)
		best := a.Number(1)
		for i := 2; i <= len(args); i++ {
			if n := a.Number(i); better(n, best) {
				best = n
			}
		}
		return s.Return(Number(best)), a.Err
	}
}

func mathFrexp(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	fraction, power := math.Frexp(a.Number(1))
	return s.Return(Number(fraction), Number(float64(power))), a.Err
}

func mathLdexp(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	return s.Return(Number(math.Ldexp(a.Number(1), cInt(a.Integer(2))))), a.Err
}

func mathModf(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	n := a.Number(1)
	integer, rest := math.Trunc(n), 0.
	if !math.IsInf(n, 0) {
		rest = n - integer
	}
	return s.Return(Number(integer), Number(math.Copysign(rest, n))), a.Err
}

func mathRandom(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	r := s.random.next()
	low := 1
	var high int
	switch len(args) {
	case 0:
		return s.Return(Number(r)), nil
	case 1:
		high = cInt(a.Integer(1))
	case 2:
		low, high = cInt(a.Integer(1)), cInt(a.Integer(2))
	default:
		return nil, s.Errorf("wrong number of arguments")
	}
	if low > high {
		a.Fail(len(args), "interval is empty")
	}
	return s.Return(Number(math.Floor(r*float64(cInt(high-low+1))) + float64(low))), a.Err
}

func mathRandomseed(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	seed := a.Integer(1)
	if a.Err == nil {
		s.Seed(uint32(seed))
	}
	return nil, a.Err
}

// generator implements POSIX lrand48 for math.random.
type generator uint64 // only the low 48 bits are used

// Seed seeds the generator used by math.random.
func (s *State) Seed(seed uint32) { s.random = generator(seed)<<16 | 0x330e }

// next returns a number in [0, 1).
func (g *generator) next() float64 {
	*g = (*g*0x5deece66d + 0xb) & (1<<48 - 1)
	return float64(*g>>17%math.MaxInt32) / math.MaxInt32
}
