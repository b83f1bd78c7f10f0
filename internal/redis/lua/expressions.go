package lua

func (b *builder) expression() expression {
	e, _ := b.operation(0)
	return e
}

// subexpression compiles an expression whose binary operators have a priority above limit. It
// returns the next, unconsumed token.
func (b *builder) operation(limit int) (left expression, next symbol) {
	b.enter()
	switch prefix := b.token.symbol; prefix {
	case symNot, '-', '#':
		b.advance()
		left, _ = b.operation(unaryPriority)
		b.prefix(prefix, &left)
	default:
		left = b.simple()
	}
	next = b.token.symbol
	for {
		operator, ok := binary[next]
		if !ok || operator.left <= limit {
			break
		}
		b.advance()
		b.infix(next, &left)
		right, after := b.operation(operator.right)
		b.combine(next, &left, &right)
		next = after
	}
	b.leave()
	return left, next
}

// simpleExpr compiles a literal, a constructor, a function or a suffixed expression.
func (b *builder) simple() expression {
	var e expression
	switch b.token.symbol {
	case symNumber:
		e = expression{form: formNumber, number: b.token.number}
	case symString:
		e = b.string(b.token.text)
	case symNil:
		e.form = formNil
	case symTrue:
		e.form = formTrue
	case symFalse:
		e.form = formFalse
	case symDots:
		if !b.proto.variadic {
			b.failAt("cannot use '...' outside a vararg function")
		}
		b.proto.listed = false
		e = expression{form: formVariadic, at: b.emitABC(opVariadic, 0, 1, 0)}
	case '{':
		return b.constructor()
	case symFunction:
		b.advance()
		return b.function(false, b.line)
	default:
		return b.suffixed()
	}
	b.advance()
	return e
}

func (b *builder) string(s string) expression {
	return expression{form: formConstant, at: b.constants.ofText(s)}
}

// suffixedExpr compiles a name or a parenthesized expression, followed by any indexes and calls.
func (b *builder) suffixed() expression {
	e := b.primary()
	for {
		switch b.token.symbol {
		case '.':
			b.field(&e)
		case '[':
			b.toAny(&e)
			key := b.index()
			b.indexed(&e, &key)
		case ':':
			b.advance()
			b.method(&e, b.constants.ofText(b.name()))
			b.call(&e)
		case '(', symString, '{':
			b.toNext(&e)
			b.call(&e)
		default:
			return e
		}
	}
}

func (b *builder) primary() expression {
	line := b.line
	switch b.token.symbol {
	case symName:
		return b.variable(b.name())
	case '(':
		b.advance()
		e := b.expression()
		b.expectEnd(')', '(', line)
		b.fetch(&e)
		return e
	default:
		b.failAt("unexpected symbol")
		return expression{}
	}
}

// field compiles ".name" or ":name".
func (b *builder) field(e *expression) {
	b.toAny(e)
	b.advance()
	key := b.string(b.name())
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
	e.form = formIndexed
}

// expressionList compiles a list of expressions and loads all but the last into consecutive
// registers.
func (b *builder) expressions() (n int, last expression) {
	last = b.expression()
	for n = 1; b.accept(','); n++ {
		b.toNext(&last)
		last = b.expression()
	}
	return n, last
}

// pushExpression compiles an expression into the next free register.
func (b *builder) register() {
	e := b.expression()
	b.toNext(&e)
}

// adjust pads a list of n expressions to the wanted number of values. The last expression has not
// been loaded into a register yet.
func (b *builder) adjust(wanted, n int, last *expression) {
	extra := wanted - n
	if last.form == formCall || last.form == formVariadic {
		extra = max(extra+1, 0)
		b.results(last, extra)
		if extra > 1 {
			b.reserve(extra - 1)
		}
		return
	}
	if last.form != formNone {
		b.toNext(last)
	}
	if extra > 0 {
		from := b.free
		b.reserve(extra)
		b.loadNil(from, extra)
	}
}

// call compiles the arguments of a call and the call itself. The function is in the topmost
// register, or just below the receiver for a method call.
func (b *builder) call(f *expression) {
	line := b.line
	var last expression
	switch b.token.symbol {
	case '(':
		if line != b.last {
			b.failAt("ambiguous syntax (function call x new statement)")
		}
		b.advance()
		if b.token.symbol != ')' {
			_, last = b.expressions()
		}
		b.expectEnd(')', '(', line)
	case '{':
		last = b.constructor()
	case symString:
		last = b.string(b.token.text)
		b.advance()
	default:
		b.failAt("function arguments expected")
	}
	arguments := -1
	if last.form == formCall || last.form == formVariadic {
		b.results(&last, -1)
	} else {
		if last.form != formNone {
			b.toNext(&last)
		}
		arguments = b.free - f.at - 1
	}
	f.become(formCall, b.emitABC(opCall, f.at, arguments+1, 2))
	b.proto.lines[f.at] = int32(line)
	b.free = int(b.instructionOf(f).a()) + 1
}

// function compiles the parameters and the body of a function.
func (b *builder) function(method bool, line int) expression {
	f := b.begin(b, b.proto.source)
	f.proto.line = line
	f.expect('(')
	if method {
		f.declare("self")
	}
	f.parameters()
	f.expect(')')
	f.statements()
	f.expectEnd(symEnd, symFunction, line)
	f.end()
	b.proto.nested = append(b.proto.nested, f.proto)
	return expression{form: formPending, at: b.emit(encodeWide(opClosure, 0, len(b.proto.nested)-1))}
}

func (b *builder) parameters() {
	for more := b.token.symbol != ')'; more; more = !b.proto.variadic && b.accept(',') {
		switch {
		case b.accept(symDots):
			b.proto.variadic, b.proto.listed = true, true
		case b.token.symbol == symName:
			b.declare(b.name())
		default:
			b.failAt("<name> or '...' expected")
		}
	}
	b.proto.params = len(b.active)
	if b.proto.variadic {
		b.declare("arg")
	}
	b.reserve(len(b.active))
}

// arrayItems tracks the positional items of a table constructor.
type items struct {
	table   int        // register of the table
	n       int        // items parsed so far
	waiting int        // items not yet stored, including last
	last    expression // latest item, if it is not in a register yet
}

// constructor compiles a table constructor.
func (b *builder) constructor() expression {
	line := b.line
	create := b.emitABC(opNewTable, 0, 0, 0)
	table := expression{form: formPending, at: create}
	b.toNext(&table)
	list, records := items{table: table.at}, 0
	b.expect('{')
	for b.token.symbol != '}' {
		b.flush(&list)
		if b.token.symbol == '[' || b.token.symbol == symName && b.peek() == '=' {
			b.record(table.at)
			records++
		} else {
			list.last = b.expression()
			list.n++
			list.waiting++
		}
		if !b.accept(',') && !b.accept(';') {
			break
		}
	}
	b.expectEnd('}', '{', line)
	b.storeList(&list)
	b.proto.code[create].setB(encodeSize(list.n))
	b.proto.code[create].setC(encodeSize(records))
	return table
}

// flush loads the latest item into a register and stores the pending items once a batch is full.
func (b *builder) flush(list *items) {
	if list.last.form == formNone {
		return
	}
	b.toNext(&list.last)
	list.last = expression{}
	if list.waiting == listBatch {
		b.storeBatch(list, listBatch)
	}
}

// storeList stores the items still pending at the end of a constructor.
func (b *builder) storeList(list *items) {
	switch {
	case list.waiting == 0:
	case list.last.form == formCall || list.last.form == formVariadic:
		b.results(&list.last, -1)
		b.storeBatch(list, 0)
		list.n-- // the number of values is unknown at compile time
	default:
		if list.last.form != formNone {
			b.toNext(&list.last)
		}
		b.storeBatch(list, list.waiting)
	}
}

func (b *builder) storeBatch(list *items, n int) {
	b.emitABC(opSetList, list.table, n, (list.n-1)/listBatch)
	b.free = list.table + 1
	list.waiting = 0
}

// recordField compiles "name = value" or "[key] = value" in a constructor.
func (b *builder) record(table int) {
	free := b.free
	var key expression
	if b.token.symbol == '[' {
		key = b.index()
	} else {
		key = b.string(b.name())
	}
	b.expect('=')
	k := b.toOperand(&key)
	value := b.expression()
	b.emitABC(opSetTable, table, k, b.toOperand(&value))
	b.free = free
}

// encodeSize rounds n up to Lua's "floating point byte", which has a 5-bit exponent and a 3-bit
// mantissa. The rounding must match Lua's, because table sizes determine the order of pairs.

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
