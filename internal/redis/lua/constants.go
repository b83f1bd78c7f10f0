package lua

import "math"

// constantTable deduplicates the constants of a function. Its methods return the index of a
// constant, adding the constant if necessary.
type constants struct {
	compiler *compiler
	proto    *prototype
	numbers  map[float64]int
	strings  map[string]int
	plain    [3]int // index plus 1 of nil, false and true
}

func newConstants(c *compiler, p *prototype) constants {
	return constants{compiler: c, proto: p, numbers: map[float64]int{}, strings: map[string]int{}}
}

// numberIndex treats 0 and -0 as the same constant, as Lua does.
func (k *constants) ofNumber(n float64) int {
	i, ok := k.numbers[n]
	if !ok {
		i = k.add(Number(n))
		if !math.IsNaN(n) {
			k.numbers[n] = i
		}
	}
	return i
}

func (k *constants) ofText(s string) int {
	i, ok := k.strings[s]
	if !ok {
		i = k.add(k.compiler.text(s))
		k.strings[s] = i
	}
	return i
}

// literalIndex accepts nil, false and true.
func (k *constants) ofPlain(v Value) int {
	place := &k.plain[0]
	switch v {
	case Bool(false):
		place = &k.plain[1]
	case Bool(true):
		place = &k.plain[2]
	}
	if *place == 0 {
		*place = k.add(v) + 1
	}
	return *place - 1
}

func (k *constants) add(v Value) int {
	k.proto.constants = append(k.proto.constants, v)
	return len(k.proto.constants) - 1
}
