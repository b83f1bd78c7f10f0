package lua

import "slices"

const (
	maxRegisters = 250
	maxLocals    = 200
	maxUpvalues  = 60
	listBatch    = 50 // list items stored by one opSetList
	noRegister   = 255
	noVariable   = -1
)

// builder generates code for one function. It corresponds to FuncState in Lua 5.1.
type builder struct {
	*compiler
	proto      *prototype
	constants  constantTable
	outer      *builder
	block      *block
	active     []int // for each register, the index in proto.locals of the local it holds
	free       int   // first free register
	lastTarget int   // pc of the last jump target
	// upvalues caches lookups of non-local names. Each value is an index into proto.upvalues, or
	// noVariable.
	upvalues map[*luaString]int
}

// jumps holds the pcs of opJump instructions whose common target is not known yet.
type jumps []int

func (b *builder) emit(i instruction) int {
	b.proto.code = append(b.proto.code, i)
	b.proto.lines = append(b.proto.lines, int32(b.lastLine))
	return len(b.proto.code) - 1
}

func (b *builder) emitABC(op opcode, a, x, c int) int { return b.emit(encode(op, a, x, c)) }

// jump emits a jump whose target is patched later.
func (b *builder) jump() int { return b.emit(encodeWide(opJump, 0, 0)) }

// label marks the next instruction as a jump target and returns its pc.
func (b *builder) label() int {
	b.lastTarget = len(b.proto.code)
	return b.lastTarget
}

func (b *builder) patch(list jumps, target int) { b.patchTests(list, target, noRegister, target) }

// patchToHere points the jumps in list at the next instruction.
func (b *builder) patchToHere(list jumps) {
	if len(list) > 0 {
		b.patch(list, b.label())
	}
}

// patchTests patches the exit jumps of an expression. A jump whose test stores the value in the
// given register goes to valueTarget, and any other jump goes to defaultTarget.
func (b *builder) patchTests(list jumps, valueTarget, register, defaultTarget int) {
	for _, jump := range list {
		target := defaultTarget
		if b.setTestRegister(jump, register) {
			target = valueTarget
		}
		b.proto.code[jump].setWide(target - jump - 1)
	}
}

// jumpControl returns the test that controls a jump, or the jump itself if it is unconditional.
func (b *builder) jumpControl(jump int) *instruction {
	if jump > 0 {
		if i := &b.proto.code[jump-1]; i.op() >= opEqual && i.op() <= opTestSet {
			return i
		}
	}
	return &b.proto.code[jump]
}

// setTestRegister makes the test before a jump store its operand in the given register, or discard
// the operand if register is noRegister. It returns false if the test produces no value.
func (b *builder) setTestRegister(jump, register int) bool {
	i := b.jumpControl(jump)
	if i.op() != opTestSet {
		return false
	}
	if register != noRegister && register != int(i.b()) {
		i.setA(register)
	} else {
		*i = encode(opTest, int(i.b()), 0, int(i.c()))
	}
	return true
}

// dropValues makes the test before each jump in the list discard its operand.
func (b *builder) dropValues(list jumps) {
	for _, jump := range list {
		b.setTestRegister(jump, noRegister)
	}
}

// needsValue reports whether any jump in list follows a test that produces no value.
func (b *builder) needsValue(list jumps) bool {
	return slices.ContainsFunc(list, func(jump int) bool { return b.jumpControl(jump).op() != opTestSet })
}

func (b *builder) loadNil(from, n int) {
	if last := len(b.proto.code) - 1; last >= b.lastTarget && last >= 0 {
		i := &b.proto.code[last]
		if a, to := int(i.a()), int(i.b()); i.op() == opNil && a <= from && from <= to+1 {
			i.setB(max(to, from+n-1))
			return
		}
	}
	b.emitABC(opNil, from, from+n-1, 0)
}

func (b *builder) reserve(n int) {
	b.free += n
	if b.free >= maxRegisters {
		b.syntaxError("function or expression too complex")
	}
	b.proto.registers = max(b.proto.registers, b.free)
}

// release frees operand v if it is a temporary register rather than a local or a constant.
func (b *builder) release(v int) {
	if v < firstConstant && v >= len(b.active) {
		b.free--
	}
}
