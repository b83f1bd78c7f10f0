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

// Errors returned for operations other than client requests.
var (
	// ErrRefused means that the operation was not and will not be executed, because this node is
	// not the established master.
	ErrRefused = errors.New("raftfsm: rejected: this node is not the master or is not ready yet")
	// ErrUnknown means that the operation may or may not have been executed, because leadership was
	// lost or a quorum did not confirm it in time.
	ErrUnknown = errors.New("raftfsm: outcome unknown: leadership was lost or the commit timed out")
)

// part is a contiguous range of a batch's requests that is sent in one proposal.
type part struct {
	batch    *command.Batch
	from, to int // requests [from, to)
	total    int // batch length, cached because the submitter reuses the batch once it completes
	// limit is the maximum number of requests per entry if the requests are known to be expensive,
	// and 0 otherwise.
	limit int
	// truncated is set if the entry's work budget ran out within this part. In that case the range
	// ends just before the first request that was not applied.
	truncated bool
	// held is the memory, in bytes, that the batch's replies occupy until the batch completes.
	held int64
	// queuedAt is when the part entered the queue (clock.Mono).
	queuedAt time.Duration
}

// op is an operation issued by the server itself, such as a tick, an establishing entry or a
// settings change. Its result is sent once on the done channel.
type op struct {
	kind unitKind
	keys []store.ExpiredKey // keys that a tick removes
	unit []byte             // encoded unit, except for ticks and establishing entries
	// size is the maximum encoded size. It is 0 for an establishing entry, which is sent alone.
	size  int
	term  uint64     // term of an establishing entry
	level uint64     // the cluster's new apply level; 0 if unchanged
	done  chan error // has capacity 1
}

func newOp(kind unitKind) *op { return &op{kind: kind, done: make(chan error, 1)} }

// proposal is an entry in flight together with the requests and operations waiting for it. The FSM
// can claim a proposal and the Proposer can abandon it. Whichever does so first completes the
// requests, and the other must not touch them.
type proposal struct {
	id      proposalID
	ops     []*op
	opUnits int // number of leading units that hold operations or evictions
	parts   []part
	// hasRequests records whether the parts slice was initially non-empty. Unlike that slice, it
	// may be read under the Proposer's lock while the proposal is being sent.
	hasRequests bool
	state       atomic.Uint32
	sawExpired  bool   // an inline read saw an expired key; set before Proposer.applied runs
	timedOut    bool   // owned by the goroutine that abandons the proposal
	epoch       uint64 // the gate's epoch when the proposal was built

	expensive *requestKind // the request that exhausted the entry's work budget, if any

	// sched is the scheduling state, guarded by the Proposer's lock.
	sched struct {
		sent      bool
		sentAt    time.Duration // clock.Mono when the entry was handed to Raft
		timer     *clock.Timer  // commit timeout; started when the proposal is sent
		claimedAt time.Duration // clock.Mono when the FSM started applying the entry
		expected  int           // number of senders to linger for once the entry is applied
		evicts    bool          // the entry evicts keys
		turn      bool          // the entry holds the parts counted in turns.owed
	}
}

const (
	flightOpen uint32 = iota
	flightClaimed
	flightEnded
)

// claim reports whether the caller won the right to apply the proposal.
func (p *proposal) claim() bool { return p.state.CompareAndSwap(flightOpen, flightClaimed) }

// abandon reports whether the caller won the right to fail the proposal.
func (p *proposal) abandon() bool { return p.state.CompareAndSwap(flightOpen, flightEnded) }

func (p *proposal) establishes() bool { return len(p.ops) > 0 && p.ops[0].kind == unitEstablish }

func (t *part) end(o command.Outcome, reply resp.Value) {
	for i := t.from; i < t.to; i++ {
		t.batch.Complete(i, o, reply)
	}
}

// hold counts a reply toward t.held. A reply that shares a value keeps it allocated when later
// writes replace it, so the batch's replies must then be sent before it continues in another entry.
func (t *part) hold(reply resp.Value) {
	if t.held += reply.Memory(); reply.Shared() {
		t.held += command.MaxBatchReplyBytes
	}
}

// rest returns the remainder of the batch after t.
func (t *part) rest() part {
	rest := part{batch: t.batch, from: t.to, to: t.total, total: t.total, held: t.held}
	switch done := t.to - t.from; {
	case t.truncated && done > 0:
		rest.limit = done
	case t.truncated:
		rest.limit = t.limit
	default:
		rest.limit = 2 * t.limit
	}
	return rest
}

var throttledReply = resp.Err(resp.ErrScriptThrottled)

// proposalTable holds this process's unfinished proposals, so that the FSM can find the requests
// waiting for an entry. It is safe for concurrent use.
type proposalTable struct {
	mu   sync.Mutex
	open map[proposalID]*proposal // guarded by mu
	// The FSM goroutine calls these hooks: claimed before it applies a proposal, applied afterward,
	// and opened between the two for an establishing entry. NewProposer sets all three once, under
	// mu.
	claimed func(p *proposal)
	applied func(p *proposal)
	opened  func(p *proposal, term uint64)
}

func (f *proposalTable) add(p *proposal) {
	f.mu.Lock()
	f.open[p.id] = p
	f.mu.Unlock()
}

func (f *proposalTable) remove(p *proposal) {
	f.mu.Lock()
	delete(f.open, p.id)
	f.mu.Unlock()
}

// claim removes and claims the proposal with the given ID. It returns nil if the proposal belongs
// to another process or was abandoned.
func (f *proposalTable) claim(id proposalID) *proposal {
	f.mu.Lock()
	p := f.open[id]
	delete(f.open, id)
	f.mu.Unlock()
	if p == nil || !p.claim() {
		return nil
	}
	return p
}
