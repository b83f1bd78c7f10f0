// Package loopback provides an in-memory, single-node fake of Raft for tests. It applies entries to
// a state machine in order and can inject faults: losing leadership, and failing, delaying or
// dropping entries.
package loopback

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// FSM is the part of raft.FSM that a Loop calls.
type FSM interface {
	Apply(l *raft.Log) any
}

// Loop is a fake Raft node that implements only Apply. It starts as the leader in term 1. It is
// safe for concurrent use and must be closed.
type Loop struct {
	fsm  FSM
	wake chan struct{}
	jobs chan func()
	stop chan struct{}
	done chan struct{}

	mu struct {
		sync.Mutex
		term      uint64
		index     uint64
		leader    bool
		held      bool
		recording bool
		delay     time.Duration
		pending   []*Future // accepted, not yet applied
		lost      []*Future // entries discarded by Drop
		faults    []fault   // faults for the next entries, in order
		log       []*raft.Log
	}
}

// fault is an injected failure that prevents one entry from being applied.
type fault struct {
	err error // the future's error; nil if it never resolves
}

// Future is the result of one entry.
type Future struct {
	log      *raft.Log
	since    time.Time
	done     chan struct{}
	err      error
	response any
}

var _ raft.ApplyFuture = (*Future)(nil)

// Error blocks until the entry is resolved. For a dropped entry, it blocks until the Loop is
// closed.
func (f *Future) Error() error {
	<-f.done
	return f.err
}

// Response returns the state machine's result.
func (f *Future) Response() any { return f.response }

// Index returns the entry's index, or 0 if none was assigned.
func (f *Future) Index() uint64 { return f.log.Index }

func (f *Future) resolve(err error) {
	f.err = err
	close(f.done)
}

// New returns a running Loop that applies entries to fsm.
func New(fsm FSM) *Loop {
	l := &Loop{fsm: fsm, wake: make(chan struct{}, 1), jobs: make(chan func()), stop: make(chan struct{}), done: make(chan struct{})}
	l.mu.term, l.mu.leader = 1, true
	go l.run()
	return l
}

// Close stops the Loop. All unapplied entries, including dropped ones, fail with ErrRaftShutdown.
func (l *Loop) Close() {
	close(l.stop)
	<-l.done
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range append(l.mu.pending, l.mu.lost...) {
		f.resolve(raft.ErrRaftShutdown)
	}
	l.mu.pending, l.mu.lost, l.mu.leader = nil, nil, false
}

// Apply appends an entry, as raft.Raft.Apply does. It ignores the timeout.
func (l *Loop) Apply(cmd []byte, _ time.Duration) raft.ApplyFuture {
	f := &Future{log: &raft.Log{Type: raft.LogCommand, Data: cmd}, since: time.Now(), done: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.faults) > 0 {
		fault := l.mu.faults[0]
		l.mu.faults = l.mu.faults[1:]
		if fault.err != nil {
			f.resolve(fault.err)
		} else {
			l.mu.lost = append(l.mu.lost, f)
		}
		return f
	}
	if !l.mu.leader {
		f.resolve(raft.ErrNotLeader)
		return f
	}
	l.mu.index++
	f.log.Index, f.log.Term = l.mu.index, l.mu.term
	l.mu.pending = append(l.mu.pending, f)
	l.notify()
	return f
}

// notify wakes the goroutine that applies entries.
func (l *Loop) notify() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run applies pending entries one at a time.
func (l *Loop) run() {
	defer close(l.done)
	for {
		f, delay := l.next()
		if f == nil {
			select {
			case <-l.wake:
				continue
			case job := <-l.jobs:
				job()
				continue
			case <-l.stop:
				return
			}
		}
		if left := delay - time.Since(f.since); left > 0 {
			select {
			case <-time.After(left):
			case <-l.stop:
				return
			}
		}
		f.response = l.fsm.Apply(f.log)
		f.resolve(nil)
	}
}

// Do runs fn on the state machine's goroutine between entries, the way Raft calls Snapshot and
// Restore. It waits until no entry is ready to be applied.
func (l *Loop) Do(fn func()) {
	done := make(chan struct{})
	l.jobs <- func() {
		fn()
		close(done)
	}
	<-done
}

// next dequeues the first pending entry. It returns nil if there is none or Hold is in effect.
func (l *Loop) next() (*Future, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.held || len(l.mu.pending) == 0 {
		return nil, 0
	}
	f := l.mu.pending[0]
	l.mu.pending = l.mu.pending[1:]
	if l.mu.recording {
		l.mu.log = append(l.mu.log, f.log)
	}
	return f, l.mu.delay
}

// Record starts recording applied entries; see Log.
func (l *Loop) Record() {
	l.mu.Lock()
	l.mu.recording = true
	l.mu.Unlock()
}

// Log returns the entries recorded so far.
func (l *Loop) Log() []*raft.Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]*raft.Log(nil), l.mu.log...)
}

// Term returns the current term.
func (l *Loop) Term() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.term
}

// Pending returns the number of entries accepted but not yet applied.
func (l *Loop) Pending() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.pending)
}

// SetDelay sets the delay between accepting an entry and applying it.
func (l *Loop) SetDelay(d time.Duration) {
	l.mu.Lock()
	l.mu.delay = d
	l.mu.Unlock()
}

// Hold stops applying entries until Release is called.
func (l *Loop) Hold() {
	l.mu.Lock()
	l.mu.held = true
	l.mu.Unlock()
}

// Release resumes applying entries after Hold.
func (l *Loop) Release() {
	l.mu.Lock()
	l.mu.held = false
	l.mu.Unlock()
	l.notify()
}

// Fail makes the next entry fail with err instead of being applied.
func (l *Loop) Fail(err error) {
	l.mu.Lock()
	l.mu.faults = append(l.mu.faults, fault{err})
	l.mu.Unlock()
}

// Drop discards the next entry. Its future remains unresolved until Close.
func (l *Loop) Drop() {
	l.mu.Lock()
	l.mu.faults = append(l.mu.faults, fault{nil})
	l.mu.Unlock()
}

// LoseLeadership makes the Loop step down. Pending entries fail with ErrLeadershipLost. If
// committed is true, they are still applied, as if the next leader had committed them.
func (l *Loop) LoseLeadership(committed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.leader = false
	lost := l.mu.pending
	l.mu.pending = nil
	for _, f := range lost {
		f.resolve(raft.ErrLeadershipLost)
		if committed {
			l.mu.pending = append(l.mu.pending, &Future{log: f.log, since: f.since, done: make(chan struct{})})
		}
	}
	l.notify()
}

// Elect makes the Loop the leader in a new term and returns that term.
func (l *Loop) Elect() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.term++
	l.mu.leader = true
	return l.mu.term
}
