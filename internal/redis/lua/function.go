package lua

// Builtin is a Go function that scripts can call. args is valid until the function returns or calls
// back into Lua. The interpreter copies the results immediately, so the function can use
// State.Return to avoid an allocation. An error that is not an *Error is raised as a string.
type Builtin func(s *State, args []Value) ([]Value, error)

// function is a Lua closure or a builtin.
type function struct {
	header
	builtin  Builtin    // nil for Lua functions
	proto    *prototype // nil for builtins
	upvalues []*upvalue
	globals  *Table
}

// Func returns f as a function value. upvalues must list the Lua values that f refers to, so that
// memory accounting can find them.
func (s *State) Func(f Builtin, upvalues ...Value) Value {
	s.Allocate(functionBytes + int64(len(upvalues))*upvalueBytes)
	fn := &function{header: s.newHeader(KindFunction), builtin: f}
	for _, v := range upvalues {
		c := &upvalue{closed: v}
		c.value = &c.closed
		fn.upvalues = append(fn.upvalues, c)
	}
	return Value{header: &fn.header}
}

// Return copies a Builtin's results into a reusable buffer and returns it. The buffer is valid
// until the next call to Return.
func (s *State) Return(results ...Value) []Value {
	s.results = append(s.results[:0], results...)
	return s.results
}
