package lua

// operand returns V(x), which is a register or a constant.
func operand(r *[window]Value, constants []Value, x uint16) *Value {
	if x < firstConstant {
		return &r[x]
	}
	return &constants[x-firstConstant]
}

// execute runs the thread's top call frame until a frame that was entered from Go returns. Calls
// between Lua functions only switch frames, so deep recursion does not grow the Go stack.
//
// Work is charged at backward jumps and calls, the only places where a script can loop. Each charge
// covers the instructions executed since the previous one. The loop is a single function so that
// its state stays in CPU registers. Operations that may call other functions are State methods.
// They can reallocate the stack, so the loop reloads its state afterward.
func (s *State) execute(t *thread) error { //nolint:gocognit,gocyclo // a single loop is several times faster
	for {
		f := &t.frames[len(t.frames)-1]
		code, constants := f.function.proto.code, f.function.proto.constants
		r := (*[window]Value)(t.stack[f.base:])
		pc := f.pc
		from := pc // first instruction not yet charged
		var err error
	instructions:
		for {
			i := code[pc]
			pc++
			switch i.op() {
			case opMove:
				r[i.a()] = r[uint8(i.b())]
				continue
			case opConstant:
				r[i.a()] = constants[i.wide()]
				continue
			case opBoolean:
				r[i.a()] = Bool(i.b() != 0)
				pc += int(i.c())
				continue
			case opNil:
				clear(r[i.a() : i.b()+1])
				s.left -= int64(i.b()) - int64(i.a())
				continue
			case opGetUpvalue:
				r[i.a()] = *f.function.upvalues[i.b()].value
				continue
			case opSetUpvalue:
				*f.function.upvalues[i.b()].value = r[i.a()]
				continue
			case opGetGlobal:
				globals := f.function.globals
				if v := globals.getString(constants[i.wide()].str()); v.header != nil || globals.meta == nil {
					r[i.a()] = v
					continue
				}
				f.pc = pc
				err = s.getField(t, i, TableValue(globals), constants[i.wide()])
			case opSetGlobal:
				f.pc = pc
				err = s.setField(TableValue(f.function.globals), constants[i.wide()], r[i.a()], -1)
			case opGetTable:
				object, key := &r[uint8(i.b())], operand(r, constants, i.c())
				if object.header != nil && object.header.kind == KindTable {
					table := object.table()
					if v := table.Get(*key); v.header != nil || table.meta == nil {
						r[i.a()] = v
						continue
					}
				}
				f.pc = pc
				err = s.getField(t, i, *object, *key)
			case opSelf:
				object := r[uint8(i.b())]
				r[i.a()+1] = object
				f.pc = pc
				err = s.getField(t, i, object, *operand(r, constants, i.c()))
			case opSetTable:
				object, key, value := &r[i.a()], operand(r, constants, i.b()), operand(r, constants, i.c())
				f.pc = pc
				if object.header != nil && object.header.kind == KindTable && object.table().meta == nil {
					if err = object.table().Set(*key, *value); err == nil {
						continue
					}
				} else {
					err = s.setField(*object, *key, *value, int(i.a()))
				}
			case opNewTable:
				r[i.a()] = TableValue(s.NewTable(decodeSize(int(i.b())), decodeSize(int(i.c()))))
				continue
			case opAdd:
				x, y := operand(r, constants, i.b()), operand(r, constants, i.c())
				if x.header == &numberHeader && y.header == &numberHeader {
					r[i.a()] = Value{&numberHeader, x.number + y.number}
					continue
				}
				f.pc = pc
				err = s.arithmetic(t, i, *x, *y)
			case opSubtract:
				x, y := operand(r, constants, i.b()), operand(r, constants, i.c())
				if x.header == &numberHeader && y.header == &numberHeader {
					r[i.a()] = Value{&numberHeader, x.number - y.number}
					continue
				}
				f.pc = pc
				err = s.arithmetic(t, i, *x, *y)
			case opMultiply:
				x, y := operand(r, constants, i.b()), operand(r, constants, i.c())
				if x.header == &numberHeader && y.header == &numberHeader {
					r[i.a()] = Value{&numberHeader, float64(x.number * y.number)}
					continue
				}
				f.pc = pc
				err = s.arithmetic(t, i, *x, *y)
			case opDivide, opModulo, opPower:
				x, y := operand(r, constants, i.b()), operand(r, constants, i.c())
				if i.op() == opPower {
					s.left -= powerWork
				}
				if x.header == &numberHeader && y.header == &numberHeader {
					r[i.a()] = Value{&numberHeader, calculate(i.op(), x.number, y.number)}
					continue
				}
				f.pc = pc
				err = s.arithmetic(t, i, *x, *y)
			case opNegate:
				x := r[uint8(i.b())]
				if x.header == &numberHeader {
					r[i.a()] = Value{&numberHeader, -x.number}
					continue
				}
				f.pc = pc
				err = s.arithmetic(t, i, x, x)
			case opNot:
				r[i.a()] = Bool(!r[uint8(i.b())].Truthy())
				continue
			case opLength:
				f.pc = pc
				err = s.length(t, i, r[uint8(i.b())])
			case opConcat:
				f.pc = pc
				err = s.concat(t, i)
			case opJump:
				offset := i.wide()
				if offset < 0 {
					s.left -= int64(pc-from) * instructionWork
					s.checkLimits()
					from = pc + offset
				}
				pc += offset
				continue
			case opEqual:
				x, y := operand(r, constants, i.b()), operand(r, constants, i.c())
				if x.header != nil && y.header != nil && x.header != y.header && x.header.kind == y.header.kind && x.header.kind >= KindString {
					f.pc = pc
					var equal bool
					equal, err = s.equal(*x, *y)
					t.skipJumpIf(equal != (i.a() != 0))
					break
				}
				if (x.header == y.header && x.number == y.number) != (i.a() != 0) {
					pc++
				}
				continue
			case opLess:
				x, y := operand(r, constants, i.b()), operand(r, constants, i.c())
				if x.header == &numberHeader && y.header == &numberHeader {
					if (x.number < y.number) != (i.a() != 0) {
						pc++
					}
					continue
				}
				f.pc = pc
				var less bool
				less, err = s.less(*x, *y)
				t.skipJumpIf(less != (i.a() != 0))
			case opLessEqual:
				x, y := operand(r, constants, i.b()), operand(r, constants, i.c())
				if x.header == &numberHeader && y.header == &numberHeader {
					if (x.number <= y.number) != (i.a() != 0) {
						pc++
					}
					continue
				}
				f.pc = pc
				var less bool
				less, err = s.lessEqual(*x, *y)
				t.skipJumpIf(less != (i.a() != 0))
			case opTest:
				if r[i.a()].Truthy() != (i.c() != 0) {
					pc++
				}
				continue
			case opTestSet:
				if v := r[uint8(i.b())]; v.Truthy() == (i.c() != 0) {
					r[i.a()] = v
				} else {
					pc++
				}
				continue
			case opCall:
				f.pc = pc
				at := f.base + int(i.a())
				n := int(i.b()) - 1
				if n < 0 {
					n = t.top - at - 1
				}
				err = s.call(t, at, n, int(i.c())-1)
			case opTailCall:
				f.pc = pc
				err = s.tailCall(t, i)
			case opReturn:
				first := f.base + int(i.a())
				n := int(i.b()) - 1
				if n < 0 {
					n = t.top - first
				}
				if t.open != nil {
					t.closeUpvalues(f.base)
				}
				t.frames = t.frames[:len(t.frames)-1]
				t.storeResults(s, f.result, t.stack[first:first+n], f.wanted)
				if f.entry {
					s.Spend(int64(pc-from) * instructionWork)
					return nil
				}
			case opForLoop:
				index, limit, step := &r[i.a()], r[i.a()+1].number, r[i.a()+2].number
				next := index.number + step
				within := next <= limit
				if step <= 0 {
					within = next >= limit
				}
				if !within {
					continue
				}
				index.number = next
				r[i.a()+3] = Value{&numberHeader, next}
				s.left -= int64(pc-from) * instructionWork
				s.checkLimits()
				pc += i.wide()
				from = pc
				continue
			case opForPrepare:
				f.pc = pc
				if err = s.prepareLoop(r[i.a():]); err == nil {
					pc += i.wide()
					continue
				}
			case opForIn:
				f.pc = pc
				err = s.iterate(t, f.base+int(i.a()), int(i.c()))
			case opSetList:
				s.setList(t, f.base+int(i.a()), i)
				continue
			case opClose:
				t.closeUpvalues(f.base + int(i.a()))
				continue
			case opClosure:
				r[i.a()] = s.closure(t, f, f.function.proto.nested[i.wide()])
				continue
			case opVararg:
				f.pc = pc
				t.storeResults(s, f.base+int(i.a()), t.stack[f.base-f.varargs:f.base], int(i.b())-1)
			}
			break instructions
		}
		if err != nil {
			return s.runtimeError(err)
		}
		s.left -= int64(pc-from) * instructionWork
		s.checkLimits()
	}
}
