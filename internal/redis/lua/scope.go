package lua

import (
	"fmt"
	"slices"
)

// block is a part of a function with local variables of its own.
type block struct {
	outer    *block
	loop     bool  // break leaves it
	breaks   jumps // out of it
	locals   int   // how many existed before it
	captured bool  // a nested function uses a variable of it
}

// begin starts a function within another one, or a whole source.
func (c *compiler) begin(outer *builder, source string) *builder {
	p := &prototype{source: source, registers: 2}
	return &builder{compiler: c, proto: p, constants: newConstants(c, p), outer: outer, captured: map[*text]int{}}
}

// end completes the function.
func (b *builder) end() {
	b.emitABC(opReturn, 0, 1, 0)
	b.forget(0)
}

func (b *builder) open(loop bool) {
	b.block = &block{outer: b.block, loop: loop, locals: len(b.active)}
}

// close ends a block. Closures keep its captured variables for themselves from then on.
func (b *builder) close() {
	done := b.block
	b.block = done.outer
	b.forget(done.locals)
	if done.captured {
		b.emitABC(opClose, done.locals, 0, 0)
	}
	b.free = len(b.active)
	b.landHere(done.breaks)
}

// forget ends the local variables from a register on.
func (b *builder) forget(from int) {
	for _, i := range b.active[from:] {
		b.proto.locals[i].to = len(b.proto.code)
	}
	b.active = b.active[:from]
}

// declare makes local variables exist, which are in the next registers without a variable.
func (b *builder) declare(names ...string) {
	b.limit(len(b.active)+len(names), maxLocals, "local variables")
	for _, name := range names {
		b.active = append(b.active, len(b.proto.locals))
		b.proto.locals = append(b.proto.locals, local{name: b.text(name).text(), from: len(b.proto.code)})
	}
}

// limit ends the compilation if there are too many of something.
func (b *builder) limit(n, most int, what string) {
	if n <= most {
		return
	}
	function := "main function"
	if b.proto.line > 0 {
		function = fmt.Sprintf("function at line %d", b.proto.line)
	}
	b.fail(fmt.Sprintf("%s has more than %d %s", function, most, what))
}

// variable finds the variable with a name.
func (b *builder) variable(name string) expression {
	if e, ok := b.find(b.text(name).text()); ok {
		return e
	}
	return expression{form: formGlobal, at: b.constants.ofText(name)}
}

// find looks for a variable among the local ones, and then among those of the outer functions. Their
// variables are the same while this function is compiled, so it asks once for each name.
func (b *builder) find(name *text) (expression, bool) {
	for register, i := range slices.Backward(b.active) {
		if b.proto.locals[i].name == name {
			return expression{form: formLocal, at: register}, true
		}
	}
	if b.outer == nil {
		return expression{}, false
	}
	at, asked := b.captured[name]
	if !asked {
		at = noVariable
		if e, ok := b.outer.find(name); ok {
			at = b.capture(name, e)
		}
		b.captured[name] = at
	}
	return expression{form: formCapture, at: at}, at != noVariable
}

// capture adds a variable of the enclosing function to the captured ones and returns its index.
func (b *builder) capture(name *text, variable expression) int {
	local := variable.form == formLocal
	if local {
		b.outer.markCaptured(variable.at)
	}
	b.limit(len(b.proto.captures)+1, maxCaptures, "upvalues")
	b.proto.captures = append(b.proto.captures, capture{name: name, local: local, index: variable.at})
	return len(b.proto.captures) - 1
}

// markCaptured marks the block that has the local variable in a register.
func (b *builder) markCaptured(register int) {
	block := b.block
	for block != nil && block.locals > register {
		block = block.outer
	}
	if block != nil { // the variables of the function's own block end with it
		block.captured = true
	}
}
