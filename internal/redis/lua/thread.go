package lua

import "errors"

const (
	window         = 256 // slots addressable from a frame's base
	stackSlots     = window + 64
	maxFrames      = 16000 // call depth at which the stack overflows
	retainedFrames = 64    // frame capacity retained between runs
)

// thread is a coroutine or the main thread of a run.
type thread struct {
	header
	stack  []Value
	frames []frame
	// oldStacks holds stacks that were replaced by larger ones. Builtin arguments and yielded
	// values may still point into them.
	oldStacks [][]Value
	globals   *Table   // environment of the functions that this thread loads
	open      *upvalue // open upvalues, highest stack slot first
	// top is the first free slot during a Builtin call. Between instructions it marks the end of a
	// variable-length value list.
	top        int
	peakFrames int // high-water mark of len(frames)
	status     status
	depth      int     // State.depth when the coroutine was resumed
	yielded    []Value // arguments passed to coroutine.yield; aliases the stack
}

// frame is the call frame of an active Lua function.
type frame struct {
	function    *function
	pc          int  // next instruction; saved before another function runs
	base        int  // stack slot of register 0
	result      int  // stack slot for the first result
	wanted      int  // results expected by the caller, or -1 for all
	varargs     int  // number of varargs, which are stored directly below register 0
	tailCalls   int  // number of frames replaced by tail calls
	entry       bool // entered from Go, so State.execute returns when this frame returns
	fromBuiltin bool // called by a Builtin
}

// upvalue is a local variable captured by a closure. It is open until the variable leaves scope.
type upvalue struct {
	value  *Value // points to the stack slot while open, and to upvalue.closed afterward
	closed Value
	index  int     // stack slot while open
	thread *thread // owner of the stack; nil once closed
	next   *upvalue
}

var errOverflow = errors.New("stack overflow")

func newThread(s *State, globals *Table) *thread {
	return &thread{header: s.newHeader(KindThread), stack: make([]Value, stackSlots), globals: globals}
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
	t.stack, t.oldStacks = stack, append(t.oldStacks, t.stack)
	for v := t.open; v != nil; v = v.next {
		v.value = &stack[v.index]
	}
}

// pushFrame starts a call to the Lua function in the given slot, whose n arguments are above it.
func (t *thread) pushFrame(s *State, slot, n, wanted int) error {
	f := t.stack[slot].function()
	if len(t.frames) >= maxFrames {
		return errOverflow
	}
	if len(t.frames) == t.peakFrames {
		t.peakFrames++
		s.Allocate(frameBytes)
	}
	base := slot + 1
	t.reserve(s, base, n+f.proto.registers)
	for ; n < f.proto.params; n++ {
		t.stack[base+n] = Value{}
	}
	extra := 0
	if f.proto.isVararg {
		extra = n - f.proto.params
		base = t.adjustVarargs(s, f.proto, base, n)
	}
	t.frames = append(t.frames, frame{function: f, base: base, result: slot, wanted: wanted, varargs: extra})
	return nil
}

// adjustVarargs copies a vararg function's fixed parameters to the slots above its n arguments and
// returns the new frame base.
func (t *thread) adjustVarargs(s *State, p *prototype, from, n int) int {
	base := from + n
	t.reserve(s, base, p.registers)
	copy(t.stack[base:], t.stack[from:from+p.params])
	if p.needsArg {
		t.stack[base+p.params] = TableValue(s.packVarargs(t.stack[from+p.params : base]))
	} else {
		t.stack[base+p.params] = Value{}
	}
	return base
}

// packVarargs returns a table of values, with their count in the field "n".
func (s *State) packVarargs(values []Value) *Table {
	t := s.NewTable(len(values), 1)
	copy(t.array, values)
	t.SetField("n", Number(float64(len(values))))
	return t
}

// storeResults copies the wanted number of results to the stack, starting at the given stack slot.
// If wanted is -1, it copies all results.
func (t *thread) storeResults(s *State, slot int, results []Value, wanted int) {
	if wanted < 0 {
		t.reserve(s, slot, len(results))
		wanted = len(results)
		t.top = slot + wanted
		s.left -= int64(wanted) * argumentWork
	}
	n := copy(t.stack[slot:slot+wanted], results)
	clear(t.stack[slot+n : slot+wanted])
}

// findUpvalue returns the open upvalue for a stack slot, creating it if necessary.
func (t *thread) findUpvalue(s *State, index int) *upvalue {
	link := &t.open
	for *link != nil && (*link).index > index {
		s.left -= stepWork
		link = &(*link).next
	}
	if v := *link; v != nil && v.index == index {
		return v
	}
	*link = &upvalue{value: &t.stack[index], index: index, thread: t, next: *link}
	return *link
}

// closeUpvalues closes the open upvalues in the given stack slot and above.
func (t *thread) closeUpvalues(from int) {
	for v := t.open; v != nil && v.index >= from; v = t.open {
		t.open = v.next
		v.closed, v.thread, v.next = *v.value, nil, nil
		v.value = &v.closed
	}
}
