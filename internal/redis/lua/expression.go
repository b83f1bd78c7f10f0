package lua

// exprKind describes where the value of an expression is. Below, at is expression.at.
type form int

const (
	formNone     form = iota
	formNil           // the constant nil
	formTrue          // the constant true
	formFalse         // the constant false
	formNumber        // the constant in expression.number
	formConstant      // at is an index into the constant table
	formLocal         // at is the register of a local variable
	formCapture       // at is an upvalue index
	formGlobal        // at is the constant index of a global's name
	formIndexed       // at is the table's register, and V(key) is the key
	formJump          // at is the pc of a jump that is taken if the value is true
	formPending       // at is the pc of an instruction whose result register is not chosen yet
	formRegister      // at is the register that holds the value
	formCall          // at is the pc of an opCall
	formVariadic      // at is the pc of an opVararg
)

// expression describes a partially compiled expression, like expdesc in Lua 5.1. whenTrue and
// whenFalse are its short-circuit exits, which still have to be patched.
type expression struct {
	form      form
	at        int
	key       int
	number    float64
	whenTrue  jumps
	whenFalse jumps
}

func inRegister(register int) expression { return expression{form: formRegister, at: register} }

func (e *expression) jumps() bool { return len(e.whenTrue) > 0 || len(e.whenFalse) > 0 }

// isNumeral reports whether e is a numeric constant.
func (e *expression) numeral() bool { return e.form == formNumber && !e.jumps() }

func (e *expression) become(f form, at int) { e.form, e.at = f, at }

// instructionOf returns the instruction that produces a call, vararg or relocatable expression.
func (b *builder) instructionOf(e *expression) *instruction { return &b.proto.code[e.at] }

// setResults makes a call or "..." produce n values, or all of them if n is -1.
func (b *builder) results(e *expression, n int) {
	switch e.form {
	case formCall:
		b.instructionOf(e).setC(n + 1)
	case formVariadic:
		b.instructionOf(e).setB(n + 1)
		b.instructionOf(e).setA(b.free)
		b.reserve(1)
	default: // other kinds have exactly one value
	}
}

// dischargeVars turns a variable or a call into a register or relocatable expression.
func (b *builder) fetch(e *expression) {
	switch e.form {
	case formLocal:
		e.form = formRegister
	case formCapture:
		e.become(formPending, b.emitABC(opGetCapture, 0, e.at, 0))
	case formGlobal:
		e.become(formPending, b.emit(encodeWide(opGetGlobal, 0, e.at)))
	case formIndexed:
		b.release(e.key)
		b.release(e.at)
		e.become(formPending, b.emitABC(opGetTable, 0, e.at, e.key))
	case formCall:
		e.become(formRegister, int(b.instructionOf(e).a()))
	case formVariadic:
		b.instructionOf(e).setB(2)
		e.form = formPending
	default: // nothing to discharge
	}
}

// discharge loads e into register, leaving its jump lists unpatched.
func (b *builder) load(e *expression, register int) {
	b.fetch(e)
	switch e.form {
	case formNil:
		b.loadNil(register, 1)
	case formTrue:
		b.emitABC(opBoolean, register, 1, 0)
	case formFalse:
		b.emitABC(opBoolean, register, 0, 0)
	case formNumber:
		b.emit(encodeWide(opConstant, register, b.constants.ofNumber(e.number)))
	case formConstant:
		b.emit(encodeWide(opConstant, register, e.at))
	case formPending:
		b.instructionOf(e).setA(register)
	case formRegister:
		if register != e.at {
			b.emitABC(opMove, register, e.at, 0)
		}
	default: // exprVoid and exprJump have no value yet
		return
	}
	e.become(formRegister, register)
}

// dischargeAny is like discharge, but allocates a register if e is not already in one.
func (b *builder) loadAny(e *expression) {
	if e.form != formRegister {
		b.reserve(1)
		b.load(e, b.free-1)
	}
}

// toRegister loads e into register and patches its jump lists to store their values there too.
func (b *builder) finish(e *expression, register int) {
	b.load(e, register)
	if e.form == formJump {
		e.whenTrue = append(e.whenTrue, e.at)
	}
	if e.jumps() {
		isFalse, isTrue := 0, 0
		if b.lacksValue(e.whenTrue) || b.lacksValue(e.whenFalse) {
			var over jumps
			if e.form != formJump {
				over = jumps{b.jump()}
			}
			b.here()
			isFalse = b.emitABC(opBoolean, register, 0, 1)
			b.here()
			isTrue = b.emitABC(opBoolean, register, 1, 0)
			b.landHere(over)
		}
		end := b.here()
		b.settle(e.whenFalse, end, register, isFalse)
		b.settle(e.whenTrue, end, register, isTrue)
	}
	*e = inRegister(register)
}

// toNextRegister loads e into the next free register.
func (b *builder) toNext(e *expression) {
	b.fetch(e)
	b.drop(e)
	b.reserve(1)
	b.finish(e, b.free-1)
}

// toAnyRegister ensures that e is in a register and returns that register.
func (b *builder) toAny(e *expression) int {
	b.fetch(e)
	if e.form == formRegister {
		if !e.jumps() {
			return e.at
		}
		if e.at >= len(b.active) {
			b.finish(e, e.at)
			return e.at
		}
	}
	b.toNext(e)
	return e.at
}

// toValue discharges e and resolves any pending jumps.
func (b *builder) toValue(e *expression) {
	if e.jumps() {
		b.toAny(e)
	} else {
		b.fetch(e)
	}
}

// toOperand returns e as an operand V(x): a constant if possible, otherwise a register.
func (b *builder) toOperand(e *expression) int {
	b.toValue(e)
	if len(b.proto.constants) < 1<<16-firstConstant {
		switch e.form {
		case formNil:
			e.become(formConstant, b.constants.ofPlain(Value{}))
		case formTrue:
			e.become(formConstant, b.constants.ofPlain(Bool(true)))
		case formFalse:
			e.become(formConstant, b.constants.ofPlain(Bool(false)))
		case formNumber:
			e.become(formConstant, b.constants.ofNumber(e.number))
		default: // not a literal, or already in the constant table
		}
	}
	if e.form == formConstant && e.at < 1<<16-firstConstant {
		return e.at + firstConstant
	}
	return b.toAny(e)
}

// freeExpr frees the temporary register that e occupies, if any.
func (b *builder) drop(e *expression) {
	if e.form == formRegister {
		b.release(e.at)
	}
}

// store assigns a value to a variable.
func (b *builder) store(variable, value *expression) {
	switch variable.form {
	case formLocal:
		b.drop(value)
		b.finish(value, variable.at)
		return
	case formCapture:
		b.emitABC(opSetCapture, b.toAny(value), variable.at, 0)
	case formGlobal:
		b.emit(encodeWide(opSetGlobal, b.toAny(value), variable.at))
	default:
		b.emitABC(opSetTable, variable.at, variable.key, b.toOperand(value))
	}
	b.drop(value)
}

// self emits opSelf, which loads the function and the receiver for the call t:name().
func (b *builder) method(t *expression, name int) {
	object := b.toAny(t)
	b.drop(t)
	function := b.free
	b.reserve(2)
	key := expression{form: formConstant, at: name}
	b.emitABC(opSelf, function, object, b.toOperand(&key))
	b.drop(&key)
	t.become(formRegister, function)
}
