package lua

func (b *builder) expression() expression {
	e, _ := b.subexpression(0)
	return e
}

// subexpression compiles an expression whose binary operators have a priority above limit. It
// returns the next, unconsumed token.
func (b *builder) subexpression(limit int) (left expression, next tokenKind) {
	b.enter()
	switch prefix := b.token.kind; prefix {
	case tokNot, '-', '#':
		b.advance()
		left, _ = b.subexpression(unaryPriority)
		b.prefix(prefix, &left)
	default:
		left = b.simpleExpr()
	}
	next = b.token.kind
	for {
		operator, ok := binaryOps[next]
		if !ok || operator.left <= limit {
			break
		}
		b.advance()
		b.infix(next, &left)
		right, after := b.subexpression(operator.right)
		b.postfix(next, &left, &right)
		next = after
	}
	b.leave()
	return left, next
}

// simpleExpr compiles a literal, a constructor, a function or a suffixed expression.
func (b *builder) simpleExpr() expression {
	var e expression
	switch b.token.kind {
	case tokNumber:
		e = expression{kind: exprNumber, number: b.token.number}
	case tokString:
		e = b.stringConstant(b.token.text)
	case tokNil:
		e.kind = exprNil
	case tokTrue:
		e.kind = exprTrue
	case tokFalse:
		e.kind = exprFalse
	case tokDots:
		if !b.proto.isVararg {
			b.syntaxError("cannot use '...' outside a vararg function")
		}
		b.proto.needsArg = false
		e = expression{kind: exprVararg, at: b.emitABC(opVararg, 0, 1, 0)}
	case '{':
		return b.constructor()
	case tokFunction:
		b.advance()
		return b.function(false, b.line)
	default:
		return b.suffixedExpr()
	}
	b.advance()
	return e
}

func (b *builder) stringConstant(s string) expression {
	return expression{kind: exprConstant, at: b.constants.stringIndex(s)}
}

// suffixedExpr compiles a name or a parenthesized expression, followed by any indexes and calls.
func (b *builder) suffixedExpr() expression {
	e := b.primaryExpr()
	for {
		switch b.token.kind {
		case '.':
			b.field(&e)
		case '[':
			b.toAnyRegister(&e)
			key := b.index()
			b.indexed(&e, &key)
		case ':':
			b.advance()
			b.self(&e, b.constants.stringIndex(b.expectName()))
			b.call(&e)
		case '(', tokString, '{':
			b.toNextRegister(&e)
			b.call(&e)
		default:
			return e
		}
	}
}

func (b *builder) primaryExpr() expression {
	line := b.line
	switch b.token.kind {
	case tokName:
		return b.variable(b.expectName())
	case '(':
		b.advance()
		e := b.expression()
		b.expectClosing(')', '(', line)
		b.dischargeVars(&e)
		return e
	default:
		b.syntaxError("unexpected symbol")
		return expression{}
	}
}

// field compiles ".name" or ":name".
func (b *builder) field(e *expression) {
	b.toAnyRegister(e)
	b.advance()
	key := b.stringConstant(b.expectName())
	b.indexed(e, &key)
}

// index compiles "[key]".
func (b *builder) index() expression {
	b.advance()
	key := b.expression()
	b.toValue(&key)
	b.expect(']')
	return key
}

// indexed turns e, which must be in a register, into the expression e[key].
func (b *builder) indexed(e, key *expression) {
	e.key = b.toOperand(key)
	e.kind = exprIndexed
}

// expressionList compiles a list of expressions and loads all but the last into consecutive
// registers.
func (b *builder) expressionList() (n int, last expression) {
	last = b.expression()
	for n = 1; b.accept(','); n++ {
		b.toNextRegister(&last)
		last = b.expression()
	}
	return n, last
}

func (b *builder) pushExpression() {
	e := b.expression()
	b.toNextRegister(&e)
}

// adjust pads a list of n expressions to the wanted number of values. The last expression must not
// be in a register yet.
func (b *builder) adjust(wanted, n int, last *expression) {
	extra := wanted - n
	if last.kind == exprCall || last.kind == exprVararg {
		extra = max(extra+1, 0)
		b.setResults(last, extra)
		if extra > 1 {
			b.reserve(extra - 1)
		}
		return
	}
	if last.kind != exprVoid {
		b.toNextRegister(last)
	}
	if extra > 0 {
		from := b.free
		b.reserve(extra)
		b.loadNil(from, extra)
	}
}

// call compiles a call and its arguments. The function is in the topmost register or, for a method
// call, just below the receiver.
func (b *builder) call(f *expression) {
	line := b.line
	var last expression
	switch b.token.kind {
	case '(':
		if line != b.lastLine {
			b.syntaxError("ambiguous syntax (function call x new statement)")
		}
		b.advance()
		if b.token.kind != ')' {
			_, last = b.expressionList()
		}
		b.expectClosing(')', '(', line)
	case '{':
		last = b.constructor()
	case tokString:
		last = b.stringConstant(b.token.text)
		b.advance()
	default:
		b.syntaxError("function arguments expected")
	}
	arguments := -1
	if last.kind == exprCall || last.kind == exprVararg {
		b.setResults(&last, -1)
	} else {
		if last.kind != exprVoid {
			b.toNextRegister(&last)
		}
		arguments = b.free - f.at - 1
	}
	f.set(exprCall, b.emitABC(opCall, f.at, arguments+1, 2))
	b.proto.lines[f.at] = int32(line)
	b.free = int(b.instructionOf(f).a()) + 1
}

func (b *builder) function(method bool, line int) expression {
	f := b.openFunction(b, b.proto.source)
	f.proto.line = line
	f.expect('(')
	if method {
		f.declare("self")
	}
	f.parameters()
	f.expect(')')
	f.statements()
	f.expectClosing(tokEnd, tokFunction, line)
	f.closeFunction()
	b.proto.nested = append(b.proto.nested, f.proto)
	return expression{kind: exprRelocatable, at: b.emit(encodeWide(opClosure, 0, len(b.proto.nested)-1))}
}

func (b *builder) parameters() {
	for more := b.token.kind != ')'; more; more = !b.proto.isVararg && b.accept(',') {
		switch {
		case b.accept(tokDots):
			b.proto.isVararg, b.proto.needsArg = true, true
		case b.token.kind == tokName:
			b.declare(b.expectName())
		default:
			b.syntaxError("<name> or '...' expected")
		}
	}
	b.proto.params = len(b.active)
	if b.proto.isVararg {
		b.declare("arg")
	}
	b.reserve(len(b.active))
}

// arrayItems tracks the positional items of a table constructor.
type arrayItems struct {
	table   int        // register that holds the table
	n       int        // items parsed so far
	pending int        // items not yet stored, including the latest one
	last    expression // latest item, if it is not in a register yet
}

func (b *builder) constructor() expression {
	line := b.line
	create := b.emitABC(opNewTable, 0, 0, 0)
	table := expression{kind: exprRelocatable, at: create}
	b.toNextRegister(&table)
	list, hashSize := arrayItems{table: table.at}, 0
	b.expect('{')
	for b.token.kind != '}' {
		b.flush(&list)
		if b.token.kind == '[' || b.token.kind == tokName && b.peek() == '=' {
			b.recordField(table.at)
			hashSize++
		} else {
			list.last = b.expression()
			list.n++
			list.pending++
		}
		if !b.accept(',') && !b.accept(';') {
			break
		}
	}
	b.expectClosing('}', '{', line)
	b.storeList(&list)
	b.proto.code[create].setB(encodeSize(list.n))
	b.proto.code[create].setC(encodeSize(hashSize))
	return table
}

// flush loads the latest item into a register. If that completes a batch, it also stores the
// pending items.
func (b *builder) flush(list *arrayItems) {
	if list.last.kind == exprVoid {
		return
	}
	b.toNextRegister(&list.last)
	list.last = expression{}
	if list.pending == listBatch {
		b.storeBatch(list, listBatch)
	}
}

// storeList stores the items still pending at the end of a constructor.
func (b *builder) storeList(list *arrayItems) {
	switch {
	case list.pending == 0:
	case list.last.kind == exprCall || list.last.kind == exprVararg:
		b.setResults(&list.last, -1)
		b.storeBatch(list, 0)
		list.n-- // the number of values is unknown at compile time
	default:
		if list.last.kind != exprVoid {
			b.toNextRegister(&list.last)
		}
		b.storeBatch(list, list.pending)
	}
}

func (b *builder) storeBatch(list *arrayItems, n int) {
	b.emitABC(opSetList, list.table, n, (list.n-1)/listBatch)
	b.free = list.table + 1
	list.pending = 0
}

// recordField compiles "name = value" or "[key] = value" in a constructor.
func (b *builder) recordField(table int) {
	free := b.free
	var key expression
	if b.token.kind == '[' {
		key = b.index()
	} else {
		key = b.stringConstant(b.expectName())
	}
	b.expect('=')
	k := b.toOperand(&key)
	value := b.expression()
	b.emitABC(opSetTable, table, k, b.toOperand(&value))
	b.free = free
}

// encodeSize rounds n up to Lua's "floating point byte", which has a 5-bit exponent and a 3-bit
// mantissa. The rounding must match Lua's, because table sizes determine the iteration order.
func encodeSize(n int) int {
	exponent := 0
	for n >= 16 {
		n = (n + 1) >> 1
		exponent++
	}
	if n < 8 {
		return n
	}
	return (exponent+1)<<3 | (n - 8)
}

func decodeSize(code int) int {
	if code < 8 {
		return code
	}
	return (code&7 + 8) << (code>>3 - 1)
}
