package lua

import "errors"

const (
	window     = 256 // slots addressable from a frame's base
	stackSlots = window + 64
	maxFrames  = 16000 // call depth at which the stack overflows
	keptFrames = 64    // frame capacity retained between runs
)

// thread is a coroutine or the main thread of a run.
type thread struct {
	head
	stack  []Value // a function's registers start at its frame's base
	frames []frame
	// oldStacks are replaced stacks, which the arguments of builtins and yield may still reference.
	outgrown [][]Value
	globals  *Table    // environment of the functions that this thread loads
	open     *variable // open upvalues, highest stack slot first
	// top is the first free slot while a Builtin runs. Between instructions it marks the end of a
	// variable-length value list.
	top     int
	deepest int // high-water mark of len(frames)
	status  status
	depth   int     // State.depth when the coroutine was resumed
	yielded []Value // arguments of yield; aliases the stack
}

// frame is the call frame of an active Lua function.
type frame struct {
	function *function
	pc       int  // next instruction; saved before another function runs
	base     int  // stack slot of register 0
	result   int  // stack slot for the first result
	wanted   int  // results expected by the caller, or -1 for all
	extra    int  // number of varargs, stored directly below base
	tails    int  // frames replaced by tail calls
	entry    bool // execute returns when this frame does
	foreign  bool // called by a Builtin
}

// upvalue is a local variable captured by a closure. It is open until the variable leaves scope.
type variable struct {
	place  *Value // points into the stack while open, then to closed
	own    Value
	index  int     // stack slot while open
	thread *thread // owner of the stack; nil once closed
	next   *variable
}

var errOverflow = errors.New("stack overflow")

func newThread(s *State, globals *Table) *thread {
	return &thread{head: s.newHead(KindThread), stack: make([]Value, stackSlots), globals: globals}
}

// reserve grows the stack so that at least max(n, window) slots are available from base.
func (t *thread) reserve(s *State, base, n int) {
	if base+max(n, window) <= len(t.stack) {
		return
	}
	size := max(2*len(t.stack), base+max(n, window))
	s.Allocate(int64(size) * slotBytes)
	stack := make([]Value, size)
	copy(stack, t.stack)
	t.stack, t.outgrown = stack, append(t.outgrown, t.stack)
	for v := t.open; v != nil; v = v.next {
		v.place = &stack[v.index]
	}
}

// pushFrame starts a call of the Lua function in slot at, with the n arguments above it.
func (t *thread) enter(s *State, at, n, wanted int) error {
	f := t.stack[at].function()
	if len(t.frames) >= maxFrames {
		return errOverflow
	}
	if len(t.frames) == t.deepest {
		t.deepest++
		s.Allocate(frameBytes)
	}
	base := at + 1
	t.reserve(s, base, n+f.proto.registers)
	for ; n < f.proto.params; n++ {
		t.stack[base+n] = Value{}
	}
	extra := 0
	if f.proto.variadic {
		extra = n - f.proto.params
		base = t.spread(s, f.proto, base, n)
	}
	t.frames = append(t.frames, frame{function: f, base: base, result: at, wanted: wanted, extra: extra})
	return nil
}

// adjustVarargs copies the fixed parameters of a vararg function above its n arguments and returns
// the new frame base.
func (t *thread) spread(s *State, p *prototype, from, n int) int {
	base := from + n
	t.reserve(s, base, p.registers)
	copy(t.stack[base:], t.stack[from:from+p.params])
	if p.listed {
		t.stack[base+p.params] = Of(s.list(t.stack[from+p.params : base]))
	} else {
		t.stack[base+p.params] = Value{}
	}
	return base
}

// packVarargs returns a table of values, with their count in the field "n".
func (s *State) list(values []Value) *Table {
	t := s.NewTable(len(values), 1)
	copy(t.array, values)
	t.SetField("n", Number(float64(len(values))))
	return t
}

// storeResults stores wanted results starting at slot at, or all results if wanted is -1.
func (t *thread) deliver(s *State, at int, results []Value, wanted int) {
	if wanted < 0 {
		t.reserve(s, at, len(results))
		wanted = len(results)
		t.top = at + wanted
		s.left -= int64(wanted) * argumentWork
	}
	n := copy(t.stack[at:at+wanted], results)
	clear(t.stack[at+n : at+wanted])
}

// findUpvalue returns the open upvalue for a stack slot, creating it if necessary.
func (t *thread) capture(s *State, index int) *variable {
	link := &t.open
	for *link != nil && (*link).index > index {
		s.left -= stepWork
		link = &(*link).next
	}
	if v := *link; v != nil && v.index == index {
		return v
	}
	*link = &variable{place: &t.stack[index], index: index, thread: t, next: *link}
	return *link
}

// closeUpvalues closes the open upvalues at slot from and above.
func (t *thread) leave(from int) {
	for v := t.open; v != nil && v.index >= from; v = t.open {
		t.open = v.next
		v.own, v.thread, v.next = *v.place, nil, nil
		v.place = &v.own
	}
}
