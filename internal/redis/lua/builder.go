package lua

const (
	maxRegisters = 250
	maxLocals    = 200
	maxCaptures  = 60
	listBatch    = 50 // elements that one opSetList stores
	noRegister   = 255
	noVariable   = -1
)

// builder makes the code of one function.
type builder struct {
	*compiler
	proto     *prototype
	constants constants
	outer     *builder
	block     *block
	active    []int // the local variables that exist now, by register, as indices of proto.locals
	free      int   // the first register that is not in use
	target    int   // the last instruction that something jumps to
	// captured has the names that are no local variables: as indices of proto.captures, or noVariable.
	captured map[*text]int
}

// jumps are opJump instructions that lead to the same place, which is not known yet.
type jumps []int

// emit appends an instruction and returns its index.
func (b *builder) emit(i instruction) int {
	b.proto.code = append(b.proto.code, i)
	b.proto.lines = append(b.proto.lines, int32(b.last))
	return len(b.proto.code) - 1
}

func (b *builder) emitABC(op opcode, a, x, c int) int { return b.emit(encode(op, a, x, c)) }

// jump appends a jump to a place that is not known yet.
func (b *builder) jump() int { return b.emit(encodeWide(opJump, 0, 0)) }

// here returns the index of the next instruction, to which something will jump.
func (b *builder) here() int {
	b.target = len(b.proto.code)
	return b.target
}

// land makes jumps lead to an instruction.
func (b *builder) land(list jumps, target int) { b.settle(list, target, noRegister, target) }

// landHere makes jumps lead to the next instruction.
func (b *builder) landHere(list jumps) {
	if len(list) > 0 {
		b.land(list, b.here())
	}
}

// settle makes jumps that end an expression lead to valued, if the test before them stores the
// expression's value in register, and to the other place if it does not.
func (b *builder) settle(list jumps, valued, register, other int) {
	for _, jump := range list {
		target := other
		if b.storeIn(jump, register) {
			target = valued
		}
		b.proto.code[jump].setWide(target - jump - 1)
	}
}

// control returns the instruction that decides whether a jump is made: the test before it, or the
// jump itself.
func (b *builder) control(jump int) *instruction {
	if jump > 0 {
		if i := &b.proto.code[jump-1]; i.op() >= opEqual && i.op() <= opTestSet {
			return i
		}
	}
	return &b.proto.code[jump]
}

// storeIn makes the test before a jump store the tested value in a register. It returns false if it
// is a test without a value. With noRegister the value is not stored.
func (b *builder) storeIn(jump, register int) bool {
	i := b.control(jump)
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

// dropValues makes tests store nothing.
func (b *builder) dropValues(list jumps) {
	for _, jump := range list {
		b.storeIn(jump, noRegister)
	}
}

// lacksValue reports whether one of the jumps comes from a test without a value.
func (b *builder) lacksValue(list jumps) bool {
	for _, jump := range list {
		if b.control(jump).op() != opTestSet {
			return true
		}
	}
	return false
}

// loadNil sets n registers to nil.
func (b *builder) loadNil(from, n int) {
	if last := len(b.proto.code) - 1; last >= b.target && last >= 0 {
		i := &b.proto.code[last]
		if a, to := int(i.a()), int(i.b()); i.op() == opNil && a <= from && from <= to+1 {
			i.setB(max(to, from+n-1))
			return
		}
	}
	b.emitABC(opNil, from, from+n-1, 0)
}

// reserve takes the next n registers.
func (b *builder) reserve(n int) {
	b.free += n
	if b.free >= maxRegisters {
		b.failAt("function or expression too complex")
	}
	b.proto.registers = max(b.proto.registers, b.free)
}

// release gives back a register, unless it belongs to a local variable. v may also be a constant.
func (b *builder) release(v int) {
	if v < firstConstant && v >= len(b.active) {
		b.free--
	}
}
