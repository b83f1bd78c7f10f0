package lua

// Builtin is a function in Go that scripts can call. args are valid until it returns or calls Lua.
// What it returns is copied at once; State.Return makes it without an allocation. An error that is
// no *Error becomes its text as a string.
type Builtin func(s *State, args []Value) ([]Value, error)

// function is a Lua function with its variables, or a builtin.
type function struct {
	head
	builtin  Builtin    // nil for Lua functions
	proto    *prototype // nil for builtins
	captured []*variable
	globals  *Table
}

// Func returns a function in Go as a value. captured are the values that f refers to, so that
// their memory stays accounted for.
func (s *State) Func(f Builtin, captured ...Value) Value {
	s.Allocate(functionBytes + int64(len(captured))*variableBytes)
	fn := &function{head: s.newHead(KindFunction), builtin: f}
	for _, v := range captured {
		c := &variable{own: v}
		c.place = &c.own
		fn.captured = append(fn.captured, c)
	}
	return Value{head: &fn.head}
}

// Return is for the results of a Builtin: it returns a copy of them that is valid until the next
// call of Return.
func (s *State) Return(results ...Value) []Value {
	s.results = append(s.results[:0], results...)
	return s.results
}
