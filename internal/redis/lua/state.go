package lua

// Work is measured in nominal nanoseconds. An allocation costs one unit per byte: see Allocate.
const (
	instructionWork = 4
	callWork        = 50
	powerWork       = 500  // for the operator "^"
	argumentWork    = 4    // for each argument, and each result if all are wanted
	errorWork       = 1000 // besides the text
	traversalWork   = 10   // for the next entry of a traversal
	stepWork        = 5    // for each node, variable or call that a search passes
	markWork        = 30   // for each object that memory accounting finds
	hopWork         = 25   // for each table that an access is passed on to by metatables
	countWork       = 4    // for each slot and node of a table that grows
	sourceWork      = 100  // for each byte of a source that is compiled
	minSourceBytes  = 20   // added to the length of every source, as the fixed cost of compiling it
	compareSpeed    = 16   // bytes that are compared for one unit
)

// firstIdentity is the number of the first object that a run creates. What was made before the first
// run, such as the libraries, has lower ones.
const firstIdentity = 1 << 16

// State runs scripts, one after the other. It is not safe for concurrent use.
//
// First the libraries are made in it. Then Begin, Run and End are called for each run.
type State struct {
	left    int64 // what may still be spent
	memory  memory
	created uint32 // the number of the last object with an identity
	running bool   // Spend may end the run
	foreign bool   // the Builtin under way has been called by another one
	depth   int    // of calls of invoke
	main    *thread
	thread  *thread // the one that runs
	strings *Table  // the metatable of strings
	// The iterators of pairs and ipairs.
	next, nextIndex Value
	traversal       int       // the place that the last traversal has reached
	program         function  // the source of the run, which no script can get hold of
	results         []Value   // see Return
	random          generator // of math.random
}

// aborted is the panic that ends a run that has exceeded a limit.
type aborted struct{}

// NewState returns a State without libraries. What is done before the first Begin has no limit.
func NewState() *State {
	const unlimited = 1 << 62
	s := &State{left: unlimited, memory: memory{limit: unlimited, untilTraversal: unlimited}}
	s.main = newThread(s, nil)
	s.thread = s.main
	return s
}

// Begin sets the limits of the next run: its work in nominal nanoseconds, and the memory that it
// may hold in bytes. Objects created from now on, such as the tables of its arguments, belong to
// that run.
func (s *State) Begin(work, bytes int64) {
	s.left, s.created, s.traversal = work, firstIdentity, 0
	s.memory = memory{limit: bytes, epoch: 1, roots: s.memory.roots[:0]}
	s.memory.schedule()
	s.Seed(0)
}

// End forgets the values of the last run, so that they do not stay in memory.
func (s *State) End() {
	s.reset()
	t := s.main
	if len(t.stack) > stackSlots || cap(t.frames) > keptFrames { // only few runs need that much
		t.stack, t.outgrown, t.frames, s.results = make([]Value, stackSlots), nil, nil, nil
	}
	if cap(s.memory.roots) > keptFrames {
		s.memory.roots = nil
	}
	clear(s.memory.roots)
	clear(t.stack) // memory accounting must not find values of an earlier run
	clear(t.frames[:cap(t.frames)])
	clear(s.results[:cap(s.results)])
	t.deepest, s.program = 0, function{}
}

// reset leaves all functions.
func (s *State) reset() {
	s.thread, s.depth, s.foreign = s.main, 0, false
	s.main.open, s.main.top, s.main.frames = nil, 0, s.main.frames[:0]
}

// Spend charges work to the run. If the budget is exhausted, it aborts the run by a panic that only
// Protect recovers, so the script cannot catch it. Outside of Protect it only counts.
func (s *State) Spend(work int64) {
	s.left -= work
	if s.left < 0 {
		s.abort()
	}
}

func (s *State) abort() {
	if s.running {
		panic(aborted{}) //nolint:forbidigo // Protect recovers it, and no function of the script
	}
}

// Protect calls fn and stops it as soon as it exceeds a limit of the run. It returns ErrWork or
// ErrMemory if a limit is exceeded, and nil otherwise. Calls may be nested.
func (s *State) Protect(fn func()) (err error) {
	outer := s.running
	defer func() {
		s.running = outer
		if r := recover(); r != nil {
			if _, ok := r.(aborted); !ok {
				panic(r) //nolint:forbidigo // a broken invariant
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
	s.running = true
	s.grow(0)
	fn()
	return nil
}

// Left returns the work that the run may still do. It can be negative.
func (s *State) Left() int64 { return s.left }

// newHead returns the head of a new object that has an identity.
func (s *State) newHead(kind Kind) head {
	s.created++
	return head{kind: kind, mark: s.memory.epoch, hash: s.created}
}
