package lua

import "errors"

type status uint8

const (
	suspended status = iota
	running
	normal // active, but waiting for another coroutine that it resumed
	dead
)

func (s status) String() string {
	return [...]string{"suspended", "running", "normal", "dead"}[s]
}

// errYield makes State.execute return when a coroutine yields. The call frames stay in place.
var errYield = errors.New("coroutine has yielded")

var coroutineFuncs = []Member{
	{"create", coroutineCreate},
	{"resume", coroutineResume},
	{"running", coroutineRunning},
	{"status", coroutineStatus},
	{"wrap", coroutineWrap},
	{"yield", coroutineYield},
}

func coroutineCreate(s *State, args []Value) ([]Value, error) {
	co, err := s.newCoroutine(args)
	if err != nil {
		return nil, err
	}
	return s.Return(Value{header: &co.header}), nil
}

func (s *State) newCoroutine(args []Value) (*thread, error) {
	a := s.Arguments(args)
	if f := a.Get(1); f.Kind() != KindFunction || f.function().builtin != nil {
		a.Fail(1, "Lua function expected")
		return nil, a.Err
	}
	s.Allocate(threadBytes + stackSlots*slotBytes)
	co := newThread(s, s.thread.globals)
	co.stack[0] = args[0]
	return co, nil
}

func coroutineResume(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	co := a.thread(1)
	if a.Err != nil {
		return nil, a.Err
	}
	results, err := s.resume(co, args[1:])
	if err != nil {
		return s.Return(Bool(false), errorValue(err)), nil
	}
	s.results = append(append(s.results[:0], Bool(true)), results...)
	return s.results, nil
}

func coroutineWrap(s *State, args []Value) ([]Value, error) {
	co, err := s.newCoroutine(args)
	if err != nil {
		return nil, err
	}
	return s.Return(s.Func(func(s *State, args []Value) ([]Value, error) {
		results, err := s.resume(co, args)
		if err == nil {
			return results, nil
		}
		v := errorValue(err)
		if text, ok := v.ToString(); ok {
			v = s.adoptString(s.where(1) + text)
		}
		return nil, &Error{Value: v}
	}, Value{header: &co.header})), nil
}

func coroutineYield(s *State, args []Value) ([]Value, error) {
	if s.depth != s.thread.depth {
		return nil, errors.New("attempt to yield across metamethod/C-call boundary")
	}
	s.thread.yielded = args
	return nil, errYield
}

func coroutineStatus(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	co := a.thread(1)
	if a.Err != nil {
		return nil, a.Err
	}
	return s.Return(s.adoptString(co.status.String())), nil
}

func coroutineRunning(s *State, _ []Value) ([]Value, error) {
	if s.thread == s.main {
		return s.Return(Value{}), nil
	}
	return s.Return(Value{header: &s.thread.header}), nil
}

// thread returns argument i, which must be a coroutine.
func (a *Arguments) thread(i int) *thread {
	v := a.Get(i)
	if v.Kind() != KindThread {
		a.Fail(i, "coroutine expected")
		return nil
	}
	return v.thread()
}

// resume runs a coroutine until it yields or returns. The results are valid until the coroutine is
// resumed again.
func (s *State) resume(co *thread, args []Value) ([]Value, error) {
	if co.status != suspended {
		return nil, errors.New("cannot resume " + co.status.String() + " coroutine")
	}
	if s.depth >= maxNested {
		return nil, errNested
	}
	resumer, fromBuiltin := s.thread, s.fromBuiltin
	resumer.status, co.status = normal, running
	s.thread, s.fromBuiltin = co, false
	s.depth++
	co.depth = s.depth
	err := s.runCoroutine(co, args)
	s.depth--
	s.thread, s.fromBuiltin = resumer, fromBuiltin
	resumer.status = running
	switch {
	case err == nil:
		co.status = dead
		return co.stack[:co.top], nil
	case errors.Is(err, errYield):
		co.status = suspended
		return co.yielded, nil
	default:
		co.status = dead
		co.closeUpvalues(0)
		return nil, err
	}
}

// runCoroutine starts or continues a coroutine. In the latter case, args become the results of the
// pending yield call.
func (s *State) runCoroutine(co *thread, args []Value) error {
	if len(co.frames) == 0 {
		co.reserve(s, 0, len(args)+1)
		copy(co.stack[1:], args)
		if err := s.call(co, 0, len(args), -1); err != nil {
			return err
		}
		co.frames[0].entry = true
		return s.execute(co)
	}
	f := &co.frames[len(co.frames)-1]
	i := f.function.proto.code[f.pc-1]
	wanted := int(i.c()) - 1
	if i.op() == opTailCall {
		wanted = -1
	}
	co.storeResults(s, f.base+int(i.a()), args, wanted)
	return s.execute(co)
}
