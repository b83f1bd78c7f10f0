package lua

import "math"

// constantTable deduplicates the constants of a function. Its methods return the index of a
// constant, adding the constant if necessary.
type constantTable struct {
	compiler *compiler
	proto    *prototype
	numbers  map[float64]int
	strings  map[string]int
	literals [3]int // 1-based constant indices of nil, false and true; 0 if not added yet
}

func newConstantTable(c *compiler, p *prototype) constantTable {
	return constantTable{compiler: c, proto: p, numbers: map[float64]int{}, strings: map[string]int{}}
}

// numberIndex returns the constant index of n. As in Lua, 0 and -0 are the same constant.
func (k *constantTable) numberIndex(n float64) int {
	i, ok := k.numbers[n]
	if !ok {
		i = k.add(Number(n))
		if !math.IsNaN(n) {
			k.numbers[n] = i
		}
	}
	return i
}

func (k *constantTable) stringIndex(s string) int {
	i, ok := k.strings[s]
	if !ok {
		i = k.add(k.compiler.intern(s))
		k.strings[s] = i
	}
	return i
}

// literalIndex returns the constant index of v, which must be nil, false or true.
func (k *constantTable) literalIndex(v Value) int {
	slot := &k.literals[0]
	switch v {
	case Bool(false):
		slot = &k.literals[1]
	case Bool(true):
		slot = &k.literals[2]
	}
	if *slot == 0 {
		*slot = k.add(v) + 1
	}
	return *slot - 1
}

func (k *constantTable) add(v Value) int {
	k.proto.constants = append(k.proto.constants, v)
	return len(k.proto.constants) - 1
}
