package lua

// exprKind describes where an expression's value is located. It determines the meaning of
// expression.at.
type exprKind int

const (
	exprVoid        exprKind = iota
	exprNil                  // the constant nil
	exprTrue                 // the constant true
	exprFalse                // the constant false
	exprNumber               // the constant in expression.number
	exprConstant             // .at is an index into the constant table
	exprLocal                // .at is a local variable's register
	exprUpvalue              // .at is an upvalue index
	exprGlobal               // .at is the constant index of a global's name
	exprIndexed              // .at is the table's register, and V(.key) is the key
	exprJump                 // .at is the pc of a jump that is taken if the value is true
	exprRelocatable          // .at is the pc of an instruction that has no result register yet
	exprRegister             // .at is the register that holds the value
	exprCall                 // .at is the pc of an opCall
	exprVararg               // .at is the pc of an opVararg
)

// expression describes a partially compiled expression, like expdesc in Lua 5.1. whenTrue and
// whenFalse hold its short-circuit jumps, which have yet to be patched.
type expression struct {
	kind      exprKind
	at        int
	key       int
	number    float64
	whenTrue  jumps
	whenFalse jumps
}

func inRegister(register int) expression { return expression{kind: exprRegister, at: register} }

func (e *expression) hasJumps() bool { return len(e.whenTrue) > 0 || len(e.whenFalse) > 0 }

func (e *expression) isNumeral() bool { return e.kind == exprNumber && !e.hasJumps() }

func (e *expression) set(f exprKind, at int) { e.kind, e.at = f, at }

// instructionOf returns the instruction that produces a call, vararg or relocatable expression.
func (b *builder) instructionOf(e *expression) *instruction { return &b.proto.code[e.at] }

// setResults makes a call or "..." expression produce n values, or all of its values if n is -1.
func (b *builder) setResults(e *expression, n int) {
	switch e.kind {
	case exprCall:
		b.instructionOf(e).setC(n + 1)
	case exprVararg:
		b.instructionOf(e).setB(n + 1)
		b.instructionOf(e).setA(b.free)
		b.reserve(1)
	default: // other kinds have exactly one value
	}
}

// dischargeVars turns a variable or a call into a register or relocatable expression.
func (b *builder) dischargeVars(e *expression) {
	switch e.kind {
	case exprLocal:
		e.kind = exprRegister
	case exprUpvalue:
		e.set(exprRelocatable, b.emitABC(opGetUpvalue, 0, e.at, 0))
	case exprGlobal:
		e.set(exprRelocatable, b.emit(encodeWide(opGetGlobal, 0, e.at)))
	case exprIndexed:
		b.release(e.key)
		b.release(e.at)
		e.set(exprRelocatable, b.emitABC(opGetTable, 0, e.at, e.key))
	case exprCall:
		e.set(exprRegister, int(b.instructionOf(e).a()))
	case exprVararg:
		b.instructionOf(e).setB(2)
		e.kind = exprRelocatable
	default: // nothing to discharge
	}
}

// discharge loads e into the given register, leaving its jump lists unpatched.
func (b *builder) discharge(e *expression, register int) {
	b.dischargeVars(e)
	switch e.kind {
	case exprNil:
		b.loadNil(register, 1)
	case exprTrue:
		b.emitABC(opBoolean, register, 1, 0)
	case exprFalse:
		b.emitABC(opBoolean, register, 0, 0)
	case exprNumber:
		b.emit(encodeWide(opConstant, register, b.constants.numberIndex(e.number)))
	case exprConstant:
		b.emit(encodeWide(opConstant, register, e.at))
	case exprRelocatable:
		b.instructionOf(e).setA(register)
	case exprRegister:
		if register != e.at {
			b.emitABC(opMove, register, e.at, 0)
		}
	default: // exprVoid and exprJump have no value yet
		return
	}
	e.set(exprRegister, register)
}

// dischargeAny is like discharge, but allocates a register if e is not already in one.
func (b *builder) dischargeAny(e *expression) {
	if e.kind != exprRegister {
		b.reserve(1)
		b.discharge(e, b.free-1)
	}
}

// toRegister loads e into the given register and patches its pending jumps to store their values in
// the same register.
func (b *builder) toRegister(e *expression, register int) {
	b.discharge(e, register)
	if e.kind == exprJump {
		e.whenTrue = append(e.whenTrue, e.at)
	}
	if e.hasJumps() {
		isFalse, isTrue := 0, 0
		if b.needsValue(e.whenTrue) || b.needsValue(e.whenFalse) {
			var over jumps
			if e.kind != exprJump {
				over = jumps{b.jump()}
			}
			b.label()
			isFalse = b.emitABC(opBoolean, register, 0, 1)
			b.label()
			isTrue = b.emitABC(opBoolean, register, 1, 0)
			b.patchToHere(over)
		}
		end := b.label()
		b.patchTests(e.whenFalse, end, register, isFalse)
		b.patchTests(e.whenTrue, end, register, isTrue)
	}
	*e = inRegister(register)
}

func (b *builder) toNextRegister(e *expression) {
	b.dischargeVars(e)
	b.freeExpr(e)
	b.reserve(1)
	b.toRegister(e, b.free-1)
}

// toAnyRegister ensures that e is in a register and returns that register.
func (b *builder) toAnyRegister(e *expression) int {
	b.dischargeVars(e)
	if e.kind == exprRegister {
		if !e.hasJumps() {
			return e.at
		}
		if e.at >= len(b.active) {
			b.toRegister(e, e.at)
			return e.at
		}
	}
	b.toNextRegister(e)
	return e.at
}

// toValue discharges e and resolves any pending jumps.
func (b *builder) toValue(e *expression) {
	if e.hasJumps() {
		b.toAnyRegister(e)
	} else {
		b.dischargeVars(e)
	}
}

// toOperand returns e as an operand V(x): a constant if possible, otherwise a register.
func (b *builder) toOperand(e *expression) int {
	b.toValue(e)
	if len(b.proto.constants) < 1<<16-firstConstant {
		switch e.kind {
		case exprNil:
			e.set(exprConstant, b.constants.literalIndex(Value{}))
		case exprTrue:
			e.set(exprConstant, b.constants.literalIndex(Bool(true)))
		case exprFalse:
			e.set(exprConstant, b.constants.literalIndex(Bool(false)))
		case exprNumber:
			e.set(exprConstant, b.constants.numberIndex(e.number))
		default: // not a literal, or already in the constant table
		}
	}
	if e.kind == exprConstant && e.at < 1<<16-firstConstant {
		return e.at + firstConstant
	}
	return b.toAnyRegister(e)
}

// freeExpr frees the temporary register that e occupies, if any.
func (b *builder) freeExpr(e *expression) {
	if e.kind == exprRegister {
		b.release(e.at)
	}
}

func (b *builder) store(variable, value *expression) {
	switch variable.kind {
	case exprLocal:
		b.freeExpr(value)
		b.toRegister(value, variable.at)
		return
	case exprUpvalue:
		b.emitABC(opSetUpvalue, b.toAnyRegister(value), variable.at, 0)
	case exprGlobal:
		b.emit(encodeWide(opSetGlobal, b.toAnyRegister(value), variable.at))
	default:
		b.emitABC(opSetTable, variable.at, variable.key, b.toOperand(value))
	}
	b.freeExpr(value)
}

// self emits opSelf, which loads the function and the receiver for the call t:name().
func (b *builder) self(t *expression, name int) {
	object := b.toAnyRegister(t)
	b.freeExpr(t)
	function := b.free
	b.reserve(2)
	key := expression{kind: exprConstant, at: name}
	b.emitABC(opSelf, function, object, b.toOperand(&key))
	b.freeExpr(&key)
	t.set(exprRegister, function)
}
