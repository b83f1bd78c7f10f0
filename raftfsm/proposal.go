package raftfsm

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Endings of the operations that are not client requests.
var (
	// ErrRefused says that the operation was not and will not be executed: this node is not
	// established as master.
	ErrRefused = errors.New("raftfsm: refused, this node is not established as master")
	// ErrUnknown says that the operation may or may not have been executed: leadership was lost on
	// the way, or no majority confirmed it in time.
	ErrUnknown = errors.New("raftfsm: outcome unknown, leadership was lost on the way or no majority has confirmed it in time")
)

// part is a run of requests of one batch that travel in one proposal.
type part struct {
	batch    *command.Batch
	from, to int // requests [from, to)
	all      int // length of the batch, which belongs to the submitter again after the last ending
	// most is how many of its requests may be in one entry, because they are known to be much work;
	// 0 for any number.
	most int
	// stopped says that the entry had cost too much before all of the part was carried out. to is
	// where it ends now.
	stopped bool
	// held is the memory of the replies to the batch so far, which is kept until the batch is done.
	held int64
}

// op is an operation of the server itself: a tick, the establishing entry, a member, settings. Its
// ending is delivered once on done.
type op struct {
	kind    unitKind
	victims []store.ExpiredKey // of a tick
	unit    []byte             // of a member, settings or a level, encoded
	size    int                // encoded, at most; of the establishing entry, which travels alone, 0
	term    uint64             // of the establishing entry: the term that it begins
	level   uint64             // that the cluster has from this entry on; 0 to leave it
	done    chan error         // buffered for the one ending
}

func newOp(kind unitKind) *op { return &op{kind: kind, done: make(chan error, 1)} }

// proposal is one entry on its way, with those that wait for it. The FSM claims it before it
// applies it; the Proposer gives it up. Only the first of them ends its requests, and the other
// must not touch them any more.
type proposal struct {
	id      proposalID
	ops     []*op
	opUnits int  // units of the entry that belong to ops or evict keys; they come first
	evicts  bool // it evicts keys; guarded by the Proposer's lock
	parts   []part
	// hasRequests says that parts was not empty when the proposal was made. Unlike parts, it may be
	// read under the Proposer's lock while the proposal is being sent.
	hasRequests bool
	state       atomic.Uint32
	beside      int           // batches that were waiting when it was applied
	since       time.Duration // clock.Mono when it was sent, guarded by the Proposer's lock
	due         bool          // a read beside it has met a due key; set before it is applied
	late        bool          // it was given up because its time was over; belongs to who gives it up
	sent        bool          // guarded by the Proposer's lock
	era         uint64        // the Proposer's era in which it was built
	timer       *clock.Timer  // ends it in doubt; set when sent, guarded by the Proposer's lock

	claimedAt time.Duration // clock.Mono when the FSM began to apply it; guarded like timer
	expensive *requestKind  // of the request that exhausted the entry's work budget, if any
	turn      bool          // it has the parts that were owed a turn; guarded like timer
}

const (
	flightOpen uint32 = iota
	flightClaimed
	flightEnded
)

// claim reports whether the caller is the one that applies the proposal.
func (p *proposal) claim() bool { return p.state.CompareAndSwap(flightOpen, flightClaimed) }

// give reports whether the caller is the one that ends the proposal, which is not applied then.
func (p *proposal) give() bool { return p.state.CompareAndSwap(flightOpen, flightEnded) }

// establishes reports whether it is the first entry of a term.
func (p *proposal) establishes() bool { return len(p.ops) > 0 && p.ops[0].kind == unitEstablish }

// end ends everything in the proposal as o says, Refused or InDoubt. The caller has given it up.
// The rest of a batch that was to follow is refused by the caller.
func (p *proposal) end(o command.Outcome) {
	reply, err := endingReply(o), ErrRefused
	if o == command.InDoubt {
		err = ErrUnknown
	}
	if p.late {
		reply = resp.Err(resp.ErrLate)
	}
	for i := range p.parts {
		p.parts[i].end(o, reply)
	}
	for _, x := range p.ops {
		x.done <- err
	}
}

// end ends the requests of the part.
func (t *part) end(o command.Outcome, reply resp.Value) {
	for i := t.from; i < t.to; i++ {
		t.batch.End(i, o, reply)
	}
}

// rest is what follows the part in its batch.
func (t *part) rest() part {
	rest := part{batch: t.batch, from: t.to, to: t.all, all: t.all, held: t.held}
	switch done := t.to - t.from; {
	case t.stopped && done > 0:
		rest.most = done
	case t.stopped:
		rest.most = t.most
	default:
		rest.most = 2 * t.most
	}
	return rest
}

var throttledReply = resp.Err(resp.ErrScriptThrottled)

func endingReply(o command.Outcome) resp.Value {
	if o == command.InDoubt {
		return resp.Err(resp.ErrInDoubt)
	}
	return resp.Err(resp.ErrReadOnly)
}

// flights are the proposals of this process that raft has and that are not ended. The FSM finds
// there who waits for an entry. Safe for concurrent use.
type flights struct {
	mu   sync.Mutex
	open map[proposalID]*proposal // guarded by mu
	// claimed is called before a proposal is applied, and applied after that. opened is called in
	// between if it was an establishing entry. All run on the FSM's goroutine. They are set once by
	// NewProposer, guarded by mu.
	claimed func(p *proposal)
	applied func(p *proposal)
	opened  func(p *proposal, term uint64)
}

func newFlights() *flights { return &flights{open: map[proposalID]*proposal{}} }

func (f *flights) add(p *proposal) {
	f.mu.Lock()
	f.open[p.id] = p
	f.mu.Unlock()
}

func (f *flights) remove(p *proposal) {
	f.mu.Lock()
	delete(f.open, p.id)
	f.mu.Unlock()
}

// claim claims the proposal with that number. It returns nil if this process did not make it or has
// given it up.
func (f *flights) claim(id proposalID) *proposal {
	f.mu.Lock()
	p := f.open[id]
	delete(f.open, id)
	f.mu.Unlock()
	if p == nil || !p.claim() {
		return nil
	}
	return p
}
