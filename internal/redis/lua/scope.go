package lua

import (
	"fmt"
	"slices"
)

// block is a lexical scope.
type block struct {
	outer    *block
	loop     bool  // the block is a loop, so break exits it
	breaks   jumps // pending break jumps
	locals   int   // number of active locals outside the block
	captured bool  // a local of this block is used as an upvalue
}

// openFunction returns a builder for a function nested in outer, or for the main function if outer
// is nil.
func (c *compiler) openFunction(outer *builder, source string) *builder {
	p := &prototype{source: source, registers: 2}
	return &builder{compiler: c, proto: p, constants: newConstantTable(c, p), outer: outer, upvalues: map[*luaString]int{}}
}

func (b *builder) closeFunction() {
	b.emitABC(opReturn, 0, 1, 0)
	b.removeLocals(0)
}

func (b *builder) enterBlock(loop bool) {
	b.block = &block{outer: b.block, loop: loop, locals: len(b.active)}
}

func (b *builder) leaveBlock() {
	done := b.block
	b.block = done.outer
	b.removeLocals(done.locals)
	if done.captured {
		b.emitABC(opClose, done.locals, 0, 0)
	}
	b.free = len(b.active)
	b.patchToHere(done.breaks)
}

// removeLocals ends the scope of the locals in the given register and above.
func (b *builder) removeLocals(from int) {
	for _, i := range b.active[from:] {
		b.proto.locals[i].to = len(b.proto.code)
	}
	b.active = b.active[:from]
}

// declare brings new locals into scope and assigns them the registers that follow the active
// locals.
func (b *builder) declare(names ...string) {
	b.checkLimit(len(b.active)+len(names), maxLocals, "local variables")
	for _, name := range names {
		b.active = append(b.active, len(b.proto.locals))
		b.proto.locals = append(b.proto.locals, local{name: b.intern(name).str(), from: len(b.proto.code)})
	}
}

func (b *builder) checkLimit(n, limit int, what string) {
	if n <= limit {
		return
	}
	function := "main function"
	if b.proto.line > 0 {
		function = fmt.Sprintf("function at line %d", b.proto.line)
	}
	b.fail(fmt.Sprintf("%s has more than %d %s", function, limit, what))
}

// variable resolves name to a local, an upvalue or a global.
func (b *builder) variable(name string) expression {
	if e, ok := b.resolve(b.intern(name).str()); ok {
		return e
	}
	return expression{kind: exprGlobal, at: b.constants.stringIndex(name)}
}

// resolve looks up a name among the locals and then in the enclosing functions. The enclosing
// scopes do not change while this function is being compiled, so lookups in them are cached.
func (b *builder) resolve(name *luaString) (expression, bool) {
	for register, i := range slices.Backward(b.active) {
		if b.proto.locals[i].name == name {
			return expression{kind: exprLocal, at: register}, true
		}
	}
	if b.outer == nil {
		return expression{}, false
	}
	at, cached := b.upvalues[name]
	if !cached {
		at = noVariable
		if e, ok := b.outer.resolve(name); ok {
			at = b.addUpvalue(name, e)
		}
		b.upvalues[name] = at
	}
	return expression{kind: exprUpvalue, at: at}, at != noVariable
}

// addUpvalue captures a variable of the enclosing function as an upvalue and returns the upvalue's
// index.
func (b *builder) addUpvalue(name *luaString, variable expression) int {
	local := variable.kind == exprLocal
	if local {
		b.outer.markCaptured(variable.at)
	}
	b.checkLimit(len(b.proto.upvalues)+1, maxUpvalues, "upvalues")
	b.proto.upvalues = append(b.proto.upvalues, upvalueDesc{name: name, local: local, index: variable.at})
	return len(b.proto.upvalues) - 1
}

// markCaptured records that the local in the given register is used as an upvalue. The flag is set
// on the block that declares the local.
func (b *builder) markCaptured(register int) {
	block := b.block
	for block != nil && block.locals > register {
		block = block.outer
	}
	if block != nil { // function-level locals are closed when the function returns
		block.captured = true
	}
}
