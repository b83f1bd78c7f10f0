package lua

// Work is measured in nominal nanoseconds. An allocation costs one unit per byte; see Allocate.
const (
	instructionWork = 4
	callWork        = 50
	powerWork       = 500  // per use of the ^ operator
	argumentWork    = 4    // per argument, and per result if the caller wants all results
	errorWork       = 1000 // per error, excluding the message
	iterationWork   = 10   // per table iteration step
	stepWork        = 5    // per node, upvalue or call frame that a search visits
	markWork        = 30   // per object marked by memory accounting
	hopWork         = 25   // per link of an __index or __newindex chain
	countWork       = 4    // per slot and node of a table that is rehashed
	sourceWork      = 100  // per byte of source code compiled
	minSourceBytes  = 20   // added to the source length as the fixed cost of compiling
	compareSpeed    = 16   // bytes compared per unit of work
)

// firstObjectID is the first object ID assigned in each run. Objects created before the first run,
// such as the libraries, have lower IDs.
const firstObjectID = 1 << 16

// State is an interpreter that runs one script at a time. It is not safe for concurrent use.
//
// Create the libraries first, then call Begin, Run and End for each run.
type State struct {
	left        int64 // remaining work budget
	memory      memory
	lastID      uint32 // most recently assigned object ID
	protected   bool   // true inside Protect, where Spend may abort the run
	fromBuiltin bool   // the current Builtin was called by another Builtin
	depth       int    // current depth of nested invoke and resume calls
	main        *thread
	thread      *thread // the running thread
	stringMeta  *Table  // metatable shared by all strings
	// Iterator functions returned by pairs and ipairs.
	pairsNext, ipairsNext Value
	iterPos               int       // position reached by the last pairs step
	program               function  // main function of the run; unreachable from scripts
	results               []Value   // reusable buffer for Return
	random                generator // generator used by math.random
}

// aborted is the panic value that unwinds a run after it exceeds a limit.
type aborted struct{}

// NewState returns a State with no libraries loaded. No limits apply until the first call to Begin.
func NewState() *State {
	const unlimited = 1 << 62
	s := &State{left: unlimited, memory: memory{limit: unlimited, untilTraversal: unlimited}}
	s.main = newThread(s, nil)
	s.thread = s.main
	return s
}

// Begin sets the limits for the next run: the work budget in nominal nanoseconds, and the live
// memory in bytes. Objects created from now on, such as the argument tables, belong to that run.
func (s *State) Begin(work, bytes int64) {
	s.left, s.lastID, s.iterPos = work, firstObjectID, 0
	s.memory = memory{limit: bytes, epoch: 1, roots: s.memory.roots[:0]}
	s.memory.schedule()
	s.Seed(0)
}

// End releases the values left over from the last run, so that they can be garbage collected.
func (s *State) End() {
	s.reset()
	t := s.main
	// Release an enlarged stack, because few runs need this much space.
	if len(t.stack) > stackSlots || cap(t.frames) > retainedFrames {
		t.stack, t.oldStacks, t.frames, s.results = make([]Value, stackSlots), nil, nil, nil
	}
	if cap(s.memory.roots) > retainedFrames {
		s.memory.roots = nil
	}
	clear(s.memory.roots)
	clear(t.stack) // memory accounting must not see values from an earlier run
	clear(t.frames[:cap(t.frames)])
	clear(s.results[:cap(s.results)])
	t.peakFrames, s.program = 0, function{}
}

// reset unwinds all call frames.
func (s *State) reset() {
	s.thread, s.depth, s.fromBuiltin = s.main, 0, false
	s.main.open, s.main.top, s.main.frames = nil, 0, s.main.frames[:0]
}

// Spend charges work to the run. If the budget is exhausted, it aborts the run with a panic that
// only Protect recovers, so the script cannot catch it. Outside of Protect, Spend charges the work
// but never aborts.
func (s *State) Spend(work int64) {
	s.left -= work
	if s.left < 0 {
		s.abort()
	}
}

func (s *State) abort() {
	if s.protected {
		panic(aborted{}) //nolint:forbidigo // only Protect recovers it
	}
}

// Protect calls fn and aborts it as soon as the run exceeds a limit. It returns ErrWork or
// ErrMemory in that case, and nil otherwise. Calls may be nested.
func (s *State) Protect(fn func()) (err error) {
	outer := s.protected
	defer func() {
		s.protected = outer
		if r := recover(); r != nil {
			if _, ok := r.(aborted); !ok {
				panic(r) //nolint:forbidigo // not an abort, so it is a bug
			}
			s.reset()
		}
		switch {
		case s.memory.exceeded:
			err = ErrMemory
		case s.left < 0:
			err = ErrWork
		}
	}()
	s.protected = true
	s.grow(0)
	fn()
	return nil
}

// Left returns the remaining work budget, which can be negative.
func (s *State) Left() int64 { return s.left }

func (s *State) newHeader(kind Kind) header {
	s.lastID++
	return header{kind: kind, mark: s.memory.epoch, hash: s.lastID}
}
