package lua

import "errors"

const (
	window     = 256 // slots that every function may address from its base on
	stackSlots = window + 64
	maxFrames  = 16000 // calls within each other before the stack overflows
	keptFrames = 64    // from one run to the next
)

// thread is a coroutine, or the main program of a run.
type thread struct {
	head
	stack  []Value // a function's registers begin at the base of its frame
	frames []frame
	// outgrown are earlier stacks, to which the arguments of builtins and of yield may still point.
	outgrown [][]Value
	globals  *Table    // of the functions that it loads
	open     *variable // the captured variables that are still in the stack, last one first
	// top is the first slot that is not in use, while a Builtin runs. Between two instructions it is
	// the end of values whose number is not known to the code.
	top     int
	deepest int // the largest number of frames so far
	status  status
	depth   int     // of calls in Go when the coroutine was resumed
	yielded []Value // the arguments of its yield, in the stack
}

// frame is a call of a Lua function that has not returned.
type frame struct {
	function *function
	pc       int  // the next instruction, whenever another function runs
	base     int  // its register 0 in the stack
	result   int  // where its first result goes in the stack
	wanted   int  // how many results the caller takes, or -1 for all
	extra    int  // the number of its additional arguments, which are right below base
	tails    int  // calls that have been replaced by tail calls
	entry    bool // execute ends when it returns
	foreign  bool // a Builtin has called it
}

// variable is a local variable that closures have captured.
type variable struct {
	place  *Value // in the stack, or own once the variable's block has been left
	own    Value
	index  int     // in the stack
	thread *thread // whose stack place points into; nil once the block has been left
	next   *variable
}

var errOverflow = errors.New("stack overflow")

func newThread(s *State, globals *Table) *thread {
	return &thread{head: s.newHead(KindThread), stack: make([]Value, stackSlots), globals: globals}
}

// reserve prepares the use of n slots from base on, and makes the stack have a whole window there.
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

// enter begins a call of a Lua function, which is in slot at with n arguments after it.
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

// spread moves the n arguments of a function with additional ones: its parameters begin after all
// of them. It returns their place.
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

// list returns a table with values and their number as "n".
func (s *State) list(values []Value) *Table {
	t := s.NewTable(len(values), 1)
	copy(t.array, values)
	t.SetField("n", Number(float64(len(values))))
	return t
}

// deliver stores results from slot at on: as many as are wanted, or all for -1.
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

// capture returns the variable in a slot of the stack.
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

// leave gives the captured variables from a slot on a place of their own.
func (t *thread) leave(from int) {
	for v := t.open; v != nil && v.index >= from; v = t.open {
		t.open = v.next
		v.own, v.thread, v.next = *v.place, nil, nil
		v.place = &v.own
	}
}
