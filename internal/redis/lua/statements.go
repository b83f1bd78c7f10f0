package lua

import "fmt"

// accept consumes the current token if it is of kind s.
func (c *compiler) accept(s symbol) bool {
	if c.token.symbol != s {
		return false
	}
	c.advance()
	return true
}

func (c *compiler) expected(s symbol) { c.failAt("'" + s.String() + "' expected") }

// expect consumes the current token, which must be of kind s.
func (c *compiler) expect(s symbol) {
	if !c.accept(s) {
		c.expected(s)
	}
}

// expectClosing consumes the token end, which closes the token start on the given line.
func (c *compiler) expectEnd(end, start symbol, line int) {
	switch {
	case c.accept(end):
	case line == c.line:
		c.expected(end)
	default:
		c.failAt(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", end, start, line))
	}
}

// expectName consumes an identifier and returns it.
func (c *compiler) name() string {
	name := c.token.text
	c.expect(symName)
	return name
}

// atBlockEnd reports whether the current token terminates a block.
func (c *compiler) ends() bool {
	switch c.token.symbol {
	case symElse, symElseif, symEnd, symEOF, symUntil:
		return true
	default:
		return false
	}
}

// statements compiles the statements of a block or a function.
func (b *builder) statements() {
	b.enter()
	for last := false; !last && !b.ends(); {
		last = b.statement()
		b.accept(';')
		b.free = len(b.active)
	}
	b.leave()
}

// scopedBlock compiles statements in a new scope.
func (b *builder) scoped() {
	b.open(false)
	b.statements()
	b.close()
}

// statement compiles one statement and reports whether it must be the last in its block.
func (b *builder) statement() bool {
	line := b.line
	switch b.token.symbol {
	case symIf:
		b.ifStatement(line)
	case symWhile:
		b.whileStatement(line)
	case symDo:
		b.advance()
		b.scoped()
		b.expectEnd(symEnd, symDo, line)
	case symFor:
		b.forStatement(line)
	case symRepeat:
		b.repeatStatement(line)
	case symFunction:
		b.functionStatement(line)
	case symLocal:
		b.advance()
		if b.accept(symFunction) {
			b.localFunction()
		} else {
			b.localStatement()
		}
	case symReturn:
		b.returnStatement()
		return true
	case symBreak:
		b.advance()
		b.leaveLoop()
		return true
	default:
		b.expressionStatement()
	}
	return false
}

// condition compiles a condition and returns the jumps that are taken if it is false.
func (b *builder) condition() jumps {
	e := b.expression()
	if e.form == formNil {
		e.form = formFalse
	}
	b.jumpUnless(&e)
	return e.whenFalse
}

func (b *builder) ifStatement(line int) {
	var done jumps
	for {
		b.advance() // "if" or "elseif"
		otherwise := b.condition()
		b.expect(symThen)
		b.scoped()
		if b.token.symbol == symElseif || b.token.symbol == symElse {
			done = append(done, b.jump())
			b.landHere(otherwise)
		} else {
			done = append(done, otherwise...)
			break
		}
		if b.accept(symElse) {
			b.scoped()
			break
		}
	}
	b.landHere(done)
	b.expectEnd(symEnd, symIf, line)
}

func (b *builder) whileStatement(line int) {
	b.advance()
	start := b.here()
	exit := b.condition()
	b.open(true)
	b.expect(symDo)
	b.scoped()
	b.land(jumps{b.jump()}, start)
	b.expectEnd(symEnd, symWhile, line)
	b.close()
	b.landHere(exit)
}

func (b *builder) repeatStatement(line int) {
	start := b.here()
	b.open(true)
	b.open(false)
	b.advance()
	b.statements()
	b.expectEnd(symUntil, symRepeat, line)
	again := b.condition() // the block's locals are still in scope
	if b.block.captured {
		b.leaveLoop()
		b.landHere(again)
		b.close()
		again = jumps{b.jump()}
	} else {
		b.close()
	}
	b.land(again, start)
	b.close()
}

func (b *builder) leaveLoop() {
	block, captured := b.block, false
	for block != nil && !block.loop {
		captured = captured || block.captured
		block = block.outer
	}
	if block == nil {
		b.failAt("no loop to break")
	}
	if captured {
		b.emitABC(opClose, block.locals, 0, 0)
	}
	block.breaks = append(block.breaks, b.jump())
}

func (b *builder) forStatement(line int) {
	b.open(true)
	b.advance()
	name := b.name()
	switch b.token.symbol {
	case '=':
		b.countingFor(name, line)
	case ',', symIn:
		b.iteratingFor(name)
	default:
		b.failAt("'=' or 'in' expected")
	}
	b.expectEnd(symEnd, symFor, line)
	b.close()
}

// numericFor compiles "for name = first, last, step do".
func (b *builder) countingFor(name string, line int) {
	base := b.free
	b.advance()
	b.register()
	b.expect(',')
	b.register()
	if b.accept(',') {
		b.register()
	} else {
		b.emit(encodeWide(opConstant, b.free, b.constants.ofNumber(1)))
		b.reserve(1)
	}
	b.declare("(for index)", "(for limit)", "(for step)")
	b.expect(symDo)
	prepare := b.emit(encodeWide(opForPrepare, base, 0))
	b.loopBody(name)
	loop := b.emit(encodeWide(opForLoop, base, prepare-b.here()))
	b.proto.code[prepare].setWide(loop - prepare - 1)
	b.proto.lines[loop] = int32(line)
}

// genericFor compiles "for name, … in iterator, state, first do".
func (b *builder) iteratingFor(name string) {
	names := []string{name}
	for b.accept(',') {
		names = append(names, b.name())
	}
	base := b.free
	b.expect(symIn)
	line := b.line
	n, last := b.expressions()
	b.adjust(3, n, &last)
	b.declare("(for generator)", "(for state)", "(for control)")
	b.reserve(3) // space to call the generator
	b.free -= 3
	b.expect(symDo)
	start := b.jump()
	b.loopBody(names...)
	b.landHere(jumps{start})
	loop := b.emitABC(opForIn, base, 0, len(names))
	b.proto.lines[loop] = int32(line)
	b.land(jumps{b.jump()}, start+1)
}

// loopBody compiles the body of a for loop, whose variables are fresh in each iteration.
func (b *builder) loopBody(names ...string) {
	b.open(false)
	b.declare(names...)
	b.reserve(len(names))
	b.scoped()
	b.close()
}

func (b *builder) functionStatement(line int) {
	b.advance()
	target := b.variable(b.name())
	method := false
	for !method && (b.token.symbol == '.' || b.token.symbol == ':') {
		method = b.token.symbol == ':'
		b.field(&target)
	}
	f := b.function(method, line)
	b.store(&target, &f)
	b.proto.lines[len(b.proto.lines)-1] = int32(line)
}

func (b *builder) localFunction() {
	register := b.free
	name := b.name()
	b.reserve(1)
	b.declare(name) // in scope in its own body, for recursion
	f := b.function(false, b.line)
	b.store(&expression{form: formLocal, at: register}, &f)
	b.proto.locals[b.active[register]].from = len(b.proto.code)
}

func (b *builder) localStatement() {
	names := []string{b.name()}
	for b.accept(',') {
		names = append(names, b.name())
	}
	n, last := 0, expression{}
	if b.accept('=') {
		n, last = b.expressions()
	}
	b.adjust(len(names), n, &last)
	b.declare(names...)
}

func (b *builder) returnStatement() {
	b.advance()
	if b.ends() || b.token.symbol == ';' {
		b.emitABC(opReturn, 0, 1, 0)
		return
	}
	n, last := b.expressions()
	switch {
	case last.form == formCall || last.form == formVariadic:
		b.results(&last, -1)
		if last.form == formCall && n == 1 {
			i := b.instructionOf(&last)
			*i = encode(opTailCall, int(i.a()), int(i.b()), int(i.c()))
		}
		b.emitABC(opReturn, len(b.active), 0, 0)
	case n == 1:
		b.emitABC(opReturn, b.toAny(&last), 2, 0)
	default:
		b.toNext(&last)
		b.emitABC(opReturn, len(b.active), n+1, 0)
	}
}
