package lua

import "errors"

// maxNested limits nested calls between Go and Lua, like LUAI_MAXCCALLS.
const maxNested = 200

var errNested = errors.New("C stack overflow") //nolint:staticcheck // matches Lua

// Run executes a chunk with the given global table. It returns ErrWork or ErrMemory if a limit is
// exceeded, and an *Error if the script fails. The results are valid until the State is used again.
func (s *State) Run(c *Chunk, globals *Table, args ...Value) ([]Value, error) {
	s.main.globals = globals
	s.program = function{header: s.newHeader(KindFunction), proto: c.main, globals: globals}
	return s.RunFunction(Value{header: &s.program.header}, args...)
}

// RunFunction is like Run, but calls a function that an earlier Run returned or stored.
func (s *State) RunFunction(f Value, args ...Value) (results []Value, err error) {
	if exceeded := s.Protect(func() { results, err = s.Call(f, args...) }); exceeded != nil {
		return nil, exceeded
	}
	return results, err
}

// Call calls f from a Builtin. Errors are of type *Error. The results are valid until the next
// call.
func (s *State) Call(f Value, args ...Value) ([]Value, error) {
	t := s.thread
	top, depth := t.top, len(t.frames)
	at := t.push(s, top, f, args)
	if err := s.invoke(t, at, len(args), -1, true); err != nil {
		t.closeUpvalues(at)
		t.frames = t.frames[:depth]
		t.top = top
		return nil, s.wrapError(err)
	}
	results := t.stack[at:t.top:t.top]
	t.top = top
	return results, nil
}

// push stores a function and its arguments on the stack, starting at the given slot, and returns
// the function's slot. It also stores a backup copy of the arguments below the function. The callee
// may overwrite its arguments while the Go caller still holds the original values, and the backup
// lets memory accounting find those values.
func (t *thread) push(s *State, top int, f Value, args []Value) (at int) {
	at = top + len(args)
	t.reserve(s, at, len(args)+1)
	copy(t.stack[top:], args)
	t.stack[at] = f
	copy(t.stack[at+1:], t.stack[top:at])
	return at
}

// invoke calls the function in the given stack slot with the n arguments above it and runs it to
// completion. fromBuiltin is true if the caller is a Builtin.
func (s *State) invoke(t *thread, slot, n, wanted int, fromBuiltin bool) error {
	if s.depth >= maxNested {
		return errNested
	}
	s.depth++
	before, depth := s.fromBuiltin, len(t.frames)
	s.fromBuiltin = fromBuiltin
	err := s.call(t, slot, n, wanted)
	if err == nil && len(t.frames) > depth {
		f := &t.frames[depth]
		f.entry, f.fromBuiltin = true, fromBuiltin
		s.fromBuiltin = false
		err = s.execute(t)
	}
	s.fromBuiltin = before
	s.depth--
	return err
}

// call calls the function in the given stack slot with the n arguments above it. For a Lua function
// it only pushes the call frame, which State.execute runs later.
func (s *State) call(t *thread, slot, n, wanted int) error {
	v := t.stack[slot]
	if v.Kind() != KindFunction {
		method := s.metamethod(v, eventCall)
		if method.Kind() != KindFunction {
			return s.callError(t, slot, v)
		}
		t.reserve(s, slot, n+2)
		copy(t.stack[slot+1:], t.stack[slot:slot+n+1])
		t.stack[slot] = method
		v, n = method, n+1
	}
	s.left -= callWork + int64(n)*argumentWork
	f := v.function()
	if f.builtin == nil {
		return t.pushFrame(s, slot, n, wanted)
	}
	t.top = slot + n + 1
	buffered := s.memory.buffered
	results, err := f.builtin(s, t.stack[slot+1:t.top:t.top])
	s.memory.buffered = buffered
	if err != nil {
		return s.wrapError(err)
	}
	t.storeResults(s, slot, results, wanted)
	return nil
}

func (s *State) callError(t *thread, at int, v Value) error {
	if s.fromBuiltin || len(t.frames) == 0 {
		return s.wrapError(errors.New("attempt to call a " + v.Kind().String() + " value"))
	}
	return s.typeError("call", v, at-t.frames[len(t.frames)-1].base)
}

// tailCall replaces the current call frame with the callee's. A Builtin is called normally, and the
// following opReturn returns its results.
func (s *State) tailCall(t *thread, i instruction) error {
	old := t.frames[len(t.frames)-1]
	at := old.base + int(i.a())
	n := int(i.b()) - 1
	if n < 0 {
		n = t.top - at - 1
	}
	if v := t.stack[at]; v.Kind() != KindFunction || v.function().builtin != nil {
		return s.call(t, at, n, -1)
	}
	if t.open != nil {
		t.closeUpvalues(old.base)
	}
	copy(t.stack[old.result:], t.stack[at:at+n+1])
	t.frames = t.frames[:len(t.frames)-1]
	if err := s.call(t, old.result, n, old.wanted); err != nil {
		return err
	}
	f := &t.frames[len(t.frames)-1]
	f.entry, f.fromBuiltin, f.tailCalls = old.entry, old.fromBuiltin, old.tailCalls+1
	return nil
}
