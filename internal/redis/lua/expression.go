package lua

// form says where the value of an expression is.
type form int

const (
	formNone     form = iota
	formNil           // a constant, as the next four
	formTrue          //
	formFalse         //
	formNumber        // number
	formConstant      // constant at
	formLocal         // the local variable in register at
	formCapture       // captured variable at
	formGlobal        // the global variable whose name is constant at
	formIndexed       // the table in register at, with the key V(key)
	formJump          // true if the jump at is made, false if not
	formPending       // instruction at will store it in a register that is still to be chosen
	formRegister      // register at
	formCall          // the results of the opCall at
	formVariadic      // those of the opVariadic at
)

// expression is one whose code is being made. Parts of the code may jump out of it when its value is
// known to be true or false.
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

// numeral reports whether the expression is a number that the compiler knows.
func (e *expression) numeral() bool { return e.form == formNumber && !e.jumps() }

// become gives the expression a value in another place.
func (e *expression) become(f form, at int) { e.form, e.at = f, at }

// instructionOf returns the instruction that makes the value of a call or a pending expression.
func (b *builder) instructionOf(e *expression) *instruction { return &b.proto.code[e.at] }

// results makes a call or "..." give n values, or all for -1.
func (b *builder) results(e *expression, n int) {
	switch e.form {
	case formCall:
		b.instructionOf(e).setC(n + 1)
	case formVariadic:
		b.instructionOf(e).setB(n + 1)
		b.instructionOf(e).setA(b.free)
		b.reserve(1)
	default: // others have one value
	}
}

// fetch makes the value of a variable or a call available, in a register or pending.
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
	default: // the others are available
	}
}

// load puts the value into a register, except for the jumps of the expression.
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
	default: // formNone and formJump have no value yet
		return
	}
	e.become(formRegister, register)
}

// loadAny puts the value into some register, except for the jumps of the expression.
func (b *builder) loadAny(e *expression) {
	if e.form != formRegister {
		b.reserve(1)
		b.load(e, b.free-1)
	}
}

// finish puts the value into a register, however the expression ends.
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

// toNext puts the value into the next free register.
func (b *builder) toNext(e *expression) {
	b.fetch(e)
	b.drop(e)
	b.reserve(1)
	b.finish(e, b.free-1)
}

// toAny puts the value into a register, unless it is in one, and returns that.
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

// toValue makes the value available without jumps.
func (b *builder) toValue(e *expression) {
	if e.jumps() {
		b.toAny(e)
	} else {
		b.fetch(e)
	}
}

// toOperand returns the value as an operand V(x): a constant if it is one, otherwise a register.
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
		default: // not known yet, or a constant already
		}
	}
	if e.form == formConstant && e.at < 1<<16-firstConstant {
		return e.at + firstConstant
	}
	return b.toAny(e)
}

// drop gives back the register of a value that is not needed any more.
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

// method makes the function and the first argument of a call t:name().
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
