package lua

import (
	"math"

	"github.com/holdfast/holdfast/internal/sys/detmath"
)

// operator describes a binary operator. An operand between two operators binds to the one with the
// higher priority.
type operator struct {
	left, right int
	opcode      opcode
	negated     bool // the comparison result is inverted
	swapped     bool // the comparison operands are swapped
}

// binaryOps maps tokens to binary operators. "and" and "or" have no opcode.
var binaryOps = map[tokenKind]operator{
	'+':             {6, 6, opAdd, false, false},
	'-':             {6, 6, opSubtract, false, false},
	'*':             {7, 7, opMultiply, false, false},
	'/':             {7, 7, opDivide, false, false},
	'%':             {7, 7, opModulo, false, false},
	'^':             {10, 9, opPower, false, false},
	tokConcat:       {5, 4, opConcat, false, false},
	tokNotEqual:     {3, 3, opEqual, true, false},
	tokEqual:        {3, 3, opEqual, false, false},
	'<':             {3, 3, opLess, false, false},
	tokLessEqual:    {3, 3, opLessEqual, false, false},
	'>':             {3, 3, opLess, false, true},
	tokGreaterEqual: {3, 3, opLessEqual, false, true},
	tokAnd:          {2, 2, 0, false, false},
	tokOr:           {1, 1, 0, false, false},
}

// unaryPriority is the priority of "not", "-" and "#".
const unaryPriority = 8

// jumpIfFalse emits code that falls through if e is true and jumps otherwise. It adds the jump to
// e.whenFalse.
func (b *builder) jumpIfFalse(e *expression) {
	b.dischargeVars(e)
	switch e.kind {
	case exprConstant, exprNumber, exprTrue: // always true
	case exprJump:
		b.invert(e)
		e.whenFalse = append(e.whenFalse, e.at)
	default:
		e.whenFalse = append(e.whenFalse, b.jumpOnCond(e, false))
	}
	b.patchToHere(e.whenTrue)
	e.whenTrue = nil
}

// jumpIfTrue emits code that falls through if e is false and jumps otherwise. It adds the jump to
// e.whenTrue.
func (b *builder) jumpIfTrue(e *expression) {
	b.dischargeVars(e)
	switch e.kind {
	case exprNil, exprFalse: // always false
	case exprJump:
		e.whenTrue = append(e.whenTrue, e.at)
	default:
		e.whenTrue = append(e.whenTrue, b.jumpOnCond(e, true))
	}
	b.patchToHere(e.whenFalse)
	e.whenFalse = nil
}

func (b *builder) invert(e *expression) {
	i := b.jumpControl(e.at)
	i.setA(1 - int(i.a()))
}

// jumpOnCond emits a jump that is taken if the truth value of e equals cond.
func (b *builder) jumpOnCond(e *expression, cond bool) int {
	if e.kind == exprRelocatable {
		if i := *b.instructionOf(e); i.op() == opNot {
			b.proto.code = b.proto.code[:e.at]
			b.proto.lines = b.proto.lines[:e.at]
			b.emitABC(opTest, int(i.b()), 0, boolOperand(!cond))
			return b.jump()
		}
	}
	b.dischargeAny(e)
	b.freeExpr(e)
	b.emitABC(opTestSet, noRegister, e.at, boolOperand(cond))
	return b.jump()
}

func boolOperand(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (b *builder) prefix(operator tokenKind, e *expression) {
	switch operator {
	case tokNot:
		b.not(e)
	case '-':
		if e.isNumeral() {
			e.number = -e.number
			return
		}
		b.unary(opNegate, e)
	default:
		b.unary(opLength, e)
	}
}

func (b *builder) unary(op opcode, e *expression) {
	operand := b.toAnyRegister(e)
	b.freeExpr(e)
	e.set(exprRelocatable, b.emitABC(op, 0, operand, 0))
}

func (b *builder) not(e *expression) {
	b.dischargeVars(e)
	switch e.kind {
	case exprNil, exprFalse:
		e.kind = exprTrue
	case exprConstant, exprNumber, exprTrue:
		e.kind = exprFalse
	case exprJump:
		b.invert(e)
	default:
		b.dischargeAny(e)
		b.freeExpr(e)
		e.set(exprRelocatable, b.emitABC(opNot, 0, e.at, 0))
	}
	e.whenTrue, e.whenFalse = e.whenFalse, e.whenTrue
	b.dropValues(e.whenTrue)
	b.dropValues(e.whenFalse)
}

// infix prepares the left operand of a binary operator before the right one is compiled.
func (b *builder) infix(symbol tokenKind, left *expression) {
	switch symbol {
	case tokAnd:
		b.jumpIfFalse(left)
	case tokOr:
		b.jumpIfTrue(left)
	case tokConcat:
		b.toNextRegister(left)
	default:
		if !left.isNumeral() || binaryOps[symbol].left == binaryOps['<'].left {
			b.toOperand(left)
		}
	}
}

// postfix applies a binary operator and stores the result in the left operand.
func (b *builder) postfix(symbol tokenKind, left, right *expression) {
	operator := binaryOps[symbol]
	switch {
	case symbol == tokAnd:
		b.dischargeVars(right)
		right.whenFalse = append(left.whenFalse, right.whenFalse...)
		*left = *right
	case symbol == tokOr:
		b.dischargeVars(right)
		right.whenTrue = append(left.whenTrue, right.whenTrue...)
		*left = *right
	case symbol == tokConcat:
		b.concat(left, right)
	case operator.opcode >= opEqual:
		b.compare(operator, left, right)
	default:
		b.arithmetic(operator.opcode, left, right)
	}
}

// concat emits opConcat, merging a .. (b .. c) into one instruction.
func (b *builder) concat(left, right *expression) {
	b.toValue(right)
	if right.kind == exprRelocatable && b.instructionOf(right).op() == opConcat {
		b.freeExpr(left)
		b.instructionOf(right).setB(left.at)
		left.set(exprRelocatable, right.at)
		return
	}
	b.toNextRegister(right)
	first, last := left.at, right.at
	b.freeExpr(right)
	b.freeExpr(left)
	left.set(exprRelocatable, b.emitABC(opConcat, 0, first, last))
}

func (b *builder) compare(operator operator, left, right *expression) {
	first, second := b.toOperand(left), b.toOperand(right)
	b.freeExpr(right)
	b.freeExpr(left)
	if operator.swapped {
		first, second = second, first
	}
	b.emitABC(operator.opcode, boolOperand(!operator.negated), first, second)
	left.set(exprJump, b.jump())
}

func (b *builder) arithmetic(op opcode, left, right *expression) {
	if left.isNumeral() && right.isNumeral() {
		if n := calculate(op, left.number, right.number); !math.IsNaN(n) && !(right.number == 0 && op >= opDivide && op <= opModulo) {
			left.number = n
			return
		}
	}
	second := b.toOperand(right)
	first := b.toOperand(left)
	b.freeExpr(right)
	b.freeExpr(left)
	left.set(exprRelocatable, b.emitABC(op, 0, first, second))
}

// calculate applies an arithmetic opcode. The explicit conversion of each product prevents fused
// multiply-add, which would round differently on some platforms.
func calculate(op opcode, a, b float64) float64 {
	switch op {
	case opAdd:
		return a + b
	case opSubtract:
		return a - b
	case opMultiply:
		return float64(a * b)
	case opDivide:
		return a / b
	case opModulo:
		return modulo(a, b)
	default:
		return detmath.Pow(a, b)
	}
}

// modulo returns a % b with the sign of b. As in Lua 5.1, the result is NaN if b is infinite.
func modulo(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }
