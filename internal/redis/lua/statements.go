package lua

import "fmt"

func (c *compiler) accept(s tokenKind) bool {
	if c.token.kind != s {
		return false
	}
	c.advance()
	return true
}

func (c *compiler) failExpected(s tokenKind) { c.syntaxError("'" + s.String() + "' expected") }

func (c *compiler) expect(s tokenKind) {
	if !c.accept(s) {
		c.failExpected(s)
	}
}

// expectClosing consumes a closing token. The matching opening token and its line are used in the
// error message.
func (c *compiler) expectClosing(end, start tokenKind, line int) {
	switch {
	case c.accept(end):
	case line == c.line:
		c.failExpected(end)
	default:
		c.syntaxError(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", end, start, line))
	}
}

func (c *compiler) expectName() string {
	name := c.token.text
	c.expect(tokName)
	return name
}

func (c *compiler) atBlockEnd() bool {
	switch c.token.kind {
	case tokElse, tokElseif, tokEnd, tokEOF, tokUntil:
		return true
	default:
		return false
	}
}

func (b *builder) statements() {
	b.enter()
	for last := false; !last && !b.atBlockEnd(); {
		last = b.statement()
		b.accept(';')
		b.free = len(b.active)
	}
	b.leave()
}

func (b *builder) scopedBlock() {
	b.enterBlock(false)
	b.statements()
	b.leaveBlock()
}

// statement compiles one statement and reports whether it must be the last in its block.
func (b *builder) statement() bool {
	line := b.line
	switch b.token.kind {
	case tokIf:
		b.ifStatement(line)
	case tokWhile:
		b.whileStatement(line)
	case tokDo:
		b.advance()
		b.scopedBlock()
		b.expectClosing(tokEnd, tokDo, line)
	case tokFor:
		b.forStatement(line)
	case tokRepeat:
		b.repeatStatement(line)
	case tokFunction:
		b.functionStatement(line)
	case tokLocal:
		b.advance()
		if b.accept(tokFunction) {
			b.localFunction()
		} else {
			b.localStatement()
		}
	case tokReturn:
		b.returnStatement()
		return true
	case tokBreak:
		b.advance()
		b.breakStatement()
		return true
	default:
		b.expressionStatement()
	}
	return false
}

// condition compiles a condition and returns the jumps that are taken if it is false.
func (b *builder) condition() jumps {
	e := b.expression()
	if e.kind == exprNil {
		e.kind = exprFalse
	}
	b.jumpIfFalse(&e)
	return e.whenFalse
}

func (b *builder) ifStatement(line int) {
	var done jumps
	for {
		b.advance() // skip "if" or "elseif"
		otherwise := b.condition()
		b.expect(tokThen)
		b.scopedBlock()
		if b.token.kind == tokElseif || b.token.kind == tokElse {
			done = append(done, b.jump())
			b.patchToHere(otherwise)
		} else {
			done = append(done, otherwise...)
			break
		}
		if b.accept(tokElse) {
			b.scopedBlock()
			break
		}
	}
	b.patchToHere(done)
	b.expectClosing(tokEnd, tokIf, line)
}

func (b *builder) whileStatement(line int) {
	b.advance()
	start := b.label()
	exit := b.condition()
	b.enterBlock(true)
	b.expect(tokDo)
	b.scopedBlock()
	b.patch(jumps{b.jump()}, start)
	b.expectClosing(tokEnd, tokWhile, line)
	b.leaveBlock()
	b.patchToHere(exit)
}

func (b *builder) repeatStatement(line int) {
	start := b.label()
	b.enterBlock(true)
	b.enterBlock(false)
	b.advance()
	b.statements()
	b.expectClosing(tokUntil, tokRepeat, line)
	again := b.condition() // the block's locals are still in scope
	if b.block.captured {
		b.breakStatement()
		b.patchToHere(again)
		b.leaveBlock()
		again = jumps{b.jump()}
	} else {
		b.leaveBlock()
	}
	b.patch(again, start)
	b.leaveBlock()
}

func (b *builder) breakStatement() {
	block, captured := b.block, false
	for block != nil && !block.loop {
		captured = captured || block.captured
		block = block.outer
	}
	if block == nil {
		b.syntaxError("no loop to break")
	}
	if captured {
		b.emitABC(opClose, block.locals, 0, 0)
	}
	block.breaks = append(block.breaks, b.jump())
}

func (b *builder) forStatement(line int) {
	b.enterBlock(true)
	b.advance()
	name := b.expectName()
	switch b.token.kind {
	case '=':
		b.numericFor(name, line)
	case ',', tokIn:
		b.genericFor(name)
	default:
		b.syntaxError("'=' or 'in' expected")
	}
	b.expectClosing(tokEnd, tokFor, line)
	b.leaveBlock()
}

// numericFor compiles "for name = first, last, step do".
func (b *builder) numericFor(name string, line int) {
	base := b.free
	b.advance()
	b.pushExpression()
	b.expect(',')
	b.pushExpression()
	if b.accept(',') {
		b.pushExpression()
	} else {
		b.emit(encodeWide(opConstant, b.free, b.constants.numberIndex(1)))
		b.reserve(1)
	}
	b.declare("(for index)", "(for limit)", "(for step)")
	b.expect(tokDo)
	prepare := b.emit(encodeWide(opForPrepare, base, 0))
	b.loopBody(name)
	loop := b.emit(encodeWide(opForLoop, base, prepare-b.label()))
	b.proto.code[prepare].setWide(loop - prepare - 1)
	b.proto.lines[loop] = int32(line)
}

// genericFor compiles "for name, … in iterator, state, first do".
func (b *builder) genericFor(name string) {
	names := []string{name}
	for b.accept(',') {
		names = append(names, b.expectName())
	}
	base := b.free
	b.expect(tokIn)
	line := b.line
	n, last := b.expressionList()
	b.adjust(3, n, &last)
	b.declare("(for generator)", "(for state)", "(for control)")
	b.reserve(3) // registers for the call to the iterator
	b.free -= 3
	b.expect(tokDo)
	start := b.jump()
	b.loopBody(names...)
	b.patchToHere(jumps{start})
	loop := b.emitABC(opForIn, base, 0, len(names))
	b.proto.lines[loop] = int32(line)
	b.patch(jumps{b.jump()}, start+1)
}

// loopBody compiles a for loop's body. Each iteration gets its own copy of the loop variables.
func (b *builder) loopBody(names ...string) {
	b.enterBlock(false)
	b.declare(names...)
	b.reserve(len(names))
	b.scopedBlock()
	b.leaveBlock()
}

func (b *builder) functionStatement(line int) {
	b.advance()
	target := b.variable(b.expectName())
	method := false
	for !method && (b.token.kind == '.' || b.token.kind == ':') {
		method = b.token.kind == ':'
		b.field(&target)
	}
	f := b.function(method, line)
	b.store(&target, &f)
	b.proto.lines[len(b.proto.lines)-1] = int32(line)
}

func (b *builder) localFunction() {
	register := b.free
	name := b.expectName()
	b.reserve(1)
	b.declare(name) // declared before the body, so that the function can call itself
	f := b.function(false, b.line)
	b.store(&expression{kind: exprLocal, at: register}, &f)
	b.proto.locals[b.active[register]].from = len(b.proto.code)
}

func (b *builder) localStatement() {
	names := []string{b.expectName()}
	for b.accept(',') {
		names = append(names, b.expectName())
	}
	n, last := 0, expression{}
	if b.accept('=') {
		n, last = b.expressionList()
	}
	b.adjust(len(names), n, &last)
	b.declare(names...)
}

func (b *builder) returnStatement() {
	b.advance()
	if b.atBlockEnd() || b.token.kind == ';' {
		b.emitABC(opReturn, 0, 1, 0)
		return
	}
	n, last := b.expressionList()
	switch {
	case last.kind == exprCall || last.kind == exprVararg:
		b.setResults(&last, -1)
		if last.kind == exprCall && n == 1 {
			i := b.instructionOf(&last)
			*i = encode(opTailCall, int(i.a()), int(i.b()), int(i.c()))
		}
		b.emitABC(opReturn, len(b.active), 0, 0)
	case n == 1:
		b.emitABC(opReturn, b.toAnyRegister(&last), 2, 0)
	default:
		b.toNextRegister(&last)
		b.emitABC(opReturn, len(b.active), n+1, 0)
	}
}
