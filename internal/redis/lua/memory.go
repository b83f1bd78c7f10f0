package lua

// Memory accounting.
//
// A run is limited by its live memory, not by its total allocations, so a long loop can produce any
// amount of garbage. The live size must be identical on every machine, so it cannot come from Go's
// garbage collector. Instead, every allocation is added to an estimate. Whenever the estimate has
// grown by a quarter of the free memory, the interpreter traverses the reachable objects and
// replaces the estimate with their total size.
//
// The traversal runs only between instructions. A builtin that does not call back into Lua can
// therefore use Go variables to hold the objects that it is building.

// Nominal object sizes in bytes. They are upper bounds on the actual sizes on 64-bit platforms, and
// the same values are used on every platform.
const (
	stringBytes   = 48  // a string, excluding its contents
	tableBytes    = 128 // a table, excluding its array and hash parts
	slotBytes     = 16  // a slot of a stack or of a table's array part
	nodeBytes     = 64  // a node of a table's hash part
	functionBytes = 96  // a function, excluding its upvalues
	upvalueBytes  = 64  // an upvalue
	threadBytes   = 256 // a coroutine, excluding its stack and call frames
	frameBytes    = 128 // a call frame, including the spare capacity of the frame list
)

// memory tracks the memory use of a run, in bytes.
type memory struct {
	limit int64
	used  int64 // the size found by the last traversal, plus all allocations since
	// untilTraversal is the number of bytes that may be allocated before the next traversal.
	untilTraversal int64
	// external is the number of bytes in use outside Lua values; see State.AddExternal.
	external int64
	// buffered is the number of bytes in use by the Buffers of running builtins.
	buffered int64
	roots    []Value // see State.Pin
	// epoch is the mark used by the last traversal. It is 0 only before the first run.
	epoch    uint16
	exceeded bool
}

func (m *memory) schedule() { m.untilTraversal = max((m.limit-m.used)/4, m.limit/32) }

// Allocate charges both work and memory for n bytes that the caller is about to allocate. Like
// Spend, it aborts the run if a limit is exceeded.
func (s *State) Allocate(n int64) {
	s.grow(n)
	s.Spend(n)
}

// AddExternal accounts for n bytes that the run holds outside of Lua values. The bytes are counted
// until the run ends or a call with a negative n releases them. Like Spend, AddExternal aborts the
// run if a limit is exceeded.
func (s *State) AddExternal(n int64) {
	s.memory.external += n
	s.grow(n)
}

// Pin counts v as live memory until the run ends. A value must be pinned if it outlives a builtin
// call and is referenced only by Go code or by a frozen table.
func (s *State) Pin(v Value) {
	s.AddExternal(2 * slotBytes)
	s.memory.roots = append(s.memory.roots, v)
}

func (s *State) grow(n int64) {
	m := &s.memory
	m.used += n
	m.untilTraversal -= n
	if m.used > m.limit {
		m.exceeded = true
	}
	if m.exceeded || s.left < 0 {
		s.abort()
	}
}

// checkLimits is called between instructions. It aborts the run if the work budget is exhausted.
// Once enough memory has been allocated, it also recomputes the memory in use.
func (s *State) checkLimits() {
	if s.left|s.memory.untilTraversal < 0 {
		s.traverse()
	}
}

// traverse replaces the memory estimate with the size of all reachable objects.
func (s *State) traverse() {
	s.Spend(0)
	m := &s.memory
	m.epoch = max(m.epoch+1, 1)
	clear(s.results[:cap(s.results)]) // these results have already been copied to the stack
	w := walker{epoch: m.epoch}
	w.thread(s.main)
	w.visit(Value{header: &s.thread.header})
	w.visitAll(m.roots)
	for len(w.pending) > 0 {
		last := len(w.pending) - 1
		h := w.pending[last]
		w.pending = w.pending[:last]
		w.expand(Value{header: h})
	}
	m.used = w.bytes + m.external + m.buffered
	m.schedule()
	s.left -= w.work
	s.grow(0)
}

// walker adds up the sizes of reachable objects.
type walker struct {
	epoch       uint16
	pending     []*header // marked objects whose references have not been visited
	bytes, work int64
}

func (w *walker) visit(v Value) {
	w.work += stepWork
	h := v.header
	if h == nil || h.mark == 0 || h.mark == w.epoch {
		return
	}
	h.mark = w.epoch
	w.work += markWork
	if h.kind == KindString {
		w.bytes += stringBytes + int64(len(v.str().bytes))
		return
	}
	w.pending = append(w.pending, h)
}

func (w *walker) visitAll(values []Value) {
	for _, v := range values {
		w.visit(v)
	}
}

// expand adds the size of a table, function or coroutine to the total and visits the values that it
// refers to.
func (w *walker) expand(v Value) {
	switch v.Kind() {
	case KindTable:
		t := v.table()
		w.bytes += tableBytes + int64(len(t.array))*slotBytes + int64(len(t.nodes))*nodeBytes
		w.visit(TableValue(t.meta))
		w.visitAll(t.array)
		for i := range t.nodes {
			w.visit(t.nodes[i].key)
			w.visit(t.nodes[i].value)
		}
	case KindFunction:
		f := v.function()
		w.bytes += functionBytes + int64(len(f.upvalues))*upvalueBytes
		for _, c := range f.upvalues {
			w.visit(*c.value)
			if c.thread != nil {
				w.visit(Value{header: &c.thread.header})
			}
		}
	default:
		w.thread(v.thread())
	}
}

// thread adds t's memory to the total. This includes the stack slots above the top, because they
// also keep their values alive. It clears all other stale references, so that the garbage collector
// frees everything that is not counted.
func (w *walker) thread(t *thread) {
	for _, old := range t.oldStacks {
		clear(old)
	}
	t.oldStacks = nil
	clear(t.frames[len(t.frames):t.peakFrames])
	w.bytes += threadBytes + int64(len(t.stack))*slotBytes + int64(t.peakFrames)*frameBytes
	w.visitAll(t.stack)
	for i := range t.frames {
		w.visit(Value{header: &t.frames[i].function.header})
	}
}
