package leadership

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// The lease promise: after hearing from a leader, a node does not vote for anyone, including
// itself, for one election timeout. Every node makes the promise, because any leader may use
// leases. Raft has a similar rule but forgets the leader on restart and on some state changes, so
// the promise is enforced where votes are stored. The timeout is measured from Raft's last contact
// time, which Raft records before it acknowledges an append. Raft also updates that time when it
// votes or steps down, which can only extend the promise.
//
//   - A new process does not know what its predecessor acknowledged, so it refuses to vote until
//     one election timeout has elapsed. If the predecessor had a longer timeout, that one applies.
//   - The promise is waived in a handover. The leader releases its lease and sends the successor a
//     waiver before asking it to campaign. The successor sets LeadershipTransfer in its vote
//     requests only for the very next term, and only while its log ends within the waiver, so a
//     delayed TimeoutNow cannot break a later lease.
//
// The promise uses the monotonic clock, so suspending the machine extends it.

// Promise decides when this node must not vote. It is safe for concurrent use.
type Promise struct {
	host   *host.Host
	stable *raftlog.Stable

	opened   time.Duration // when this process opened the data directory (clock.Mono)
	withheld atomic.Uint64 // number of votes withheld

	mu struct {
		sync.Mutex
		startup  time.Duration // how long after opening the directory this node must not vote
		waiver   host.Position // where the log of the last leader to release its lease ended
		transfer vote          // last vote requested in a handover
	}
}

// NewPromise returns a promise that must be loaded before it is used.
func NewPromise(h *host.Host) *Promise { return &Promise{host: h} }

// Withheld returns the number of votes withheld.
func (p *Promise) Withheld() uint64 { return p.withheld.Load() }

// Load initializes the promise. The data directory is locked, so the previous process has exited.
func (p *Promise) Load(stable *raftlog.Stable) error {
	p.stable, p.opened = stable, clock.Mono()
	if p.host.Ephemeral {
		return nil // there was no previous process
	}
	before := p.stable.LeasePromise()
	own := uint64(p.host.ElectionTimeout.Milliseconds()) // the timeout is always positive
	first := max(p.host.ElectionTimeout, time.Duration(min(before, uint64(time.Hour.Milliseconds())))*time.Millisecond)
	p.mu.Lock()
	p.mu.startup = first
	p.mu.Unlock()
	if before >= own {
		return nil // a longer stored promise is lowered at the first vote
	}
	if err := p.stable.SetLeasePromise(own); err != nil {
		return fmt.Errorf("term and vote: %w", err)
	}
	return nil
}

type vote struct {
	term      uint64
	candidate string
}

var errPromised = errors.New("vote withheld: this node has just started or recently heard from a leader")

// MayVote returns an error if the vote must not be granted now. Raft calls it from its main loop,
// the same goroutine that records contact with the leader.
func (p *Promise) MayVote(term uint64, candidate string) error {
	r := p.host.Raft()
	if r != nil && p.waived(vote{term, candidate}, p.host.ID, r.LastIndex()) {
		return nil
	}
	if r == nil || p.forbids(clock.Mono(), clock.Since(r.LastContact()), p.host.ElectionTimeout) {
		p.withheld.Add(1)
		return errPromised
	}
	if !p.dropInherited(p.host.ElectionTimeout) {
		return nil
	}
	// The timeout is always positive.
	return p.stable.SetLeasePromise(uint64(p.host.ElectionTimeout.Milliseconds()))
}

// forbids reports whether this node must not vote at time now (clock.Mono). silent is the time
// since the node last heard from a leader.
func (p *Promise) forbids(now, silent, election time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return silent < election || now-p.opened < p.mu.startup
}

// dropInherited forgets a longer promise inherited from a previous process and reports whether
// there was one. It must be called only after that promise has expired.
func (p *Promise) dropInherited(election time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	longer := p.mu.startup > election
	p.mu.startup = min(p.mu.startup, election)
	return longer
}

// waived reports whether a vote is part of a handover, to which the promise does not apply.
func (p *Promise) waived(v vote, self string, lastIndex uint64) bool {
	if v.candidate == self {
		return p.MayCampaign(v.term, lastIndex)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.transfer == v
}

// MayCampaign reports whether the leader of term-1 has released its lease for a successor whose
// log ends at lastIndex.
func (p *Promise) MayCampaign(term, lastIndex uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.waiver.Term+1 == term && lastIndex <= p.mu.waiver.Index
}

// RecordVoteRequest remembers r if it is part of a handover. It must be called before Raft handles
// r.
func (p *Promise) RecordVoteRequest(r *raft.RequestVoteRequest) {
	if !r.LeadershipTransfer {
		return
	}
	candidate := r.Addr
	if len(candidate) == 0 {
		candidate = r.Candidate //nolint:staticcheck // Raft's fallback if Addr is empty
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.transfer = vote{r.Term, string(candidate)}
}

// recordWaiver records that a leader has released its lease or does not use leases.
func (p *Promise) recordWaiver(waiver host.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.waiver.Compare(waiver) < 0 {
		p.mu.waiver = waiver
	}
}

// HandleRelease answers the message that Lease.Release sends.
func (p *Promise) HandleRelease(from *peerconn.Hello, request []byte) []byte {
	f := peerconn.NewDecoder(request)
	waiver := host.Position{Term: f.Uint64(), Index: math.MaxUint64}
	if !f.Done() { // release 0.1.0 sends no index
		waiver.Index = f.Uint64()
	}
	if !f.Done() || p.host.Hooks.Partitioned(from.From) != nil {
		return nil
	}
	p.recordWaiver(waiver)
	return []byte{1}
}
