package script

import (
	"math/bits"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
)

// bitLibrary returns the bit library, which operates on 32-bit integers.
func bitLibrary(s *lua.State) *lua.Table {
	return s.Library(
		lua.Member{Name: "tobit", Call: bitUnary(func(b uint32) uint32 { return b })},
		lua.Member{Name: "bnot", Call: bitUnary(func(b uint32) uint32 { return ^b })},
		lua.Member{Name: "band", Call: bitFold(func(a, b uint32) uint32 { return a & b })},
		lua.Member{Name: "bor", Call: bitFold(func(a, b uint32) uint32 { return a | b })},
		lua.Member{Name: "bxor", Call: bitFold(func(a, b uint32) uint32 { return a ^ b })},
		lua.Member{Name: "lshift", Call: bitShift(func(b uint32, n int) uint32 { return b << n })},
		lua.Member{Name: "rshift", Call: bitShift(func(b uint32, n int) uint32 { return b >> n })},
		lua.Member{Name: "arshift", Call: bitShift(func(b uint32, n int) uint32 { return uint32(int32(b) >> n) })},
		lua.Member{Name: "rol", Call: bitShift(bits.RotateLeft32)},
		lua.Member{Name: "ror", Call: bitShift(func(b uint32, n int) uint32 { return bits.RotateLeft32(b, -n) })},
		lua.Member{Name: "bswap", Call: bitUnary(bits.ReverseBytes32)},
		lua.Member{Name: "tohex", Call: bitToHex},
	)
}

// bitArgument converts argument i to a 32-bit integer, rounding any fraction and discarding the
// higher bits.
func bitArgument(a *lua.Arguments, i int) uint32 {
	const noFraction = 1<<52 + 1<<51 // adding this leaves the integer in the low mantissa bits
	return uint32(float64Bits(a.Number(i) + noFraction))
}

func bitResult(s *lua.State, a *lua.Arguments, b uint32) ([]lua.Value, error) {
	return s.Return(lua.Number(float64(int32(b)))), a.Err
}

func bitUnary(f func(b uint32) uint32) lua.Builtin {
	return func(s *lua.State, args []lua.Value) ([]lua.Value, error) {
		a := s.Arguments(args)
		return bitResult(s, &a, f(bitArgument(&a, 1)))
	}
}

func bitFold(f func(a, b uint32) uint32) lua.Builtin {
	return func(s *lua.State, args []lua.Value) ([]lua.Value, error) {
		a := s.Arguments(args)
		result := bitArgument(&a, 1)
		for i := len(args); i > 1; i-- {
			result = f(result, bitArgument(&a, i))
		}
		return bitResult(s, &a, result)
	}
}

func bitShift(f func(b uint32, n int) uint32) lua.Builtin {
	return func(s *lua.State, args []lua.Value) ([]lua.Value, error) {
		a := s.Arguments(args)
		b, n := bitArgument(&a, 1), bitArgument(&a, 2)
		return bitResult(s, &a, f(b, int(n&31)))
	}
}

// bitToHex returns up to 8 hexadecimal digits. A negative digit count selects uppercase.
func bitToHex(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(args)
	b, n := bitArgument(&a, 1), 8
	if len(args) > 1 {
		n = int(int32(bitArgument(&a, 2)))
	}
	text := strconv.FormatUint(1<<32|uint64(b), 16)[1:]
	if n < 0 {
		text, n = strings.ToUpper(text), -n
	}
	return s.Return(s.NewString(text[8-min(n, 8):])), a.Err
}
