package cluster

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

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
//   - The promise is waived in a handover. The leader releases its lease for the rest of its term
//     and tells the successor before asking it to campaign. The successor sets LeadershipTransfer
//     in its vote requests only for the very next term, so a delayed TimeoutNow cannot break a
//     later leader's lease.
//
// The promise uses the monotonic clock, so suspending the machine extends it.

// leasePromise decides when this node must not vote. It is safe for concurrent use.
type leasePromise struct {
	host   *host
	stable *raftlog.Stable
	leader *leadership

	opened   time.Duration // when this process opened the data directory (clock.Mono)
	withheld atomic.Uint64 // number of votes withheld

	mu struct {
		sync.Mutex
		startup  time.Duration // how long after opening the directory this node must not vote
		released uint64        // last term whose leader released its lease
		transfer vote          // last vote requested in a handover
	}
}

// load initializes the promise. The data directory is locked, so the previous process has exited.
func (p *leasePromise) load(stable *raftlog.Stable) error {
	p.stable, p.opened = stable, clock.Mono()
	if p.host.cfg.Ephemeral {
		return nil // there was no previous process
	}
	before := p.stable.LeasePromise()
	own := uint64(p.host.cfg.ElectionTimeout.Milliseconds()) // the timeout is always positive
	first := max(p.host.cfg.ElectionTimeout, time.Duration(min(before, uint64(time.Hour.Milliseconds())))*time.Millisecond)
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

// mayVote returns an error if vote v must not be granted now. Raft calls it from its main loop, the
// same goroutine that records contact with the leader.
func (p *leasePromise) mayVote(v vote) error {
	if p.waived(v, p.host.cfg.NodeID) {
		return nil
	}
	r := p.leader.raftNode()
	if r == nil || p.forbids(clock.Mono(), clock.Since(r.LastContact()), p.host.cfg.ElectionTimeout) {
		p.withheld.Add(1)
		return errPromised
	}
	if !p.dropInherited(p.host.cfg.ElectionTimeout) {
		return nil
	}
	// The timeout is always positive.
	return p.stable.SetLeasePromise(uint64(p.host.cfg.ElectionTimeout.Milliseconds()))
}

// forbids reports whether this node must not vote at time now (clock.Mono). silent is the time
// since the node last heard from a leader.
func (p *leasePromise) forbids(now, silent, election time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return silent < election || now-p.opened < p.mu.startup
}

// dropInherited forgets a longer promise inherited from a previous process and reports whether
// there was one. It must be called only after that promise has expired.
func (p *leasePromise) dropInherited(election time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	longer := p.mu.startup > election
	p.mu.startup = min(p.mu.startup, election)
	return longer
}

// waived reports whether a vote is part of a handover, to which the promise does not apply.
func (p *leasePromise) waived(v vote, self string) bool {
	if v.candidate == self {
		return p.mayCampaign(v.term)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.transfer == v
}

// mayCampaign reports whether the leader of term-1 has released its lease.
func (p *leasePromise) mayCampaign(term uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.released+1 == term
}

// recordVoteRequest remembers r if it is part of a handover. It must be called before Raft handles
// r.
func (p *leasePromise) recordVoteRequest(r *raft.RequestVoteRequest) {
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

// recordRelease records that the given term's leader has released its lease or does not use leases.
func (p *leasePromise) recordRelease(term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.released = max(p.mu.released, term)
}

func (p *leasePromise) handleRelease(from *peerconn.Hello, request []byte) []byte {
	f := peerconn.NewDecoder(request)
	term := f.Uint64()
	if !f.Done() || p.host.hooks.partitioned(from.From) != nil {
		return nil
	}
	p.recordRelease(term)
	return []byte{1}
}

type peerPromise struct {
	process  [16]byte // the reporting process; zero if none
	election time.Duration
}

// missingPromise returns the reason why the peer's promise is not sufficient for a lease with the
// given election timeout, or "" if it is sufficient.
func (p *peer) missingPromise(election time.Duration) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch last := &p.mu.promise; {
	case last.process == [16]byte{}:
		return "has not responded yet"
	case last.election.Milliseconds() != election.Milliseconds():
		return fmt.Sprintf("has an election timeout of %v", last.election)
	}
	return ""
}

// promisingProcess returns the ID of the peer process that receives Raft RPCs, provided that it has
// made the promise for the given election timeout. Otherwise it returns zero.
func (p *peer) promisingProcess(election time.Duration) [16]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := &p.mu.promise
	if last.process != p.mu.raft || last.election.Milliseconds() != election.Milliseconds() {
		return [16]byte{}
	}
	return last.process
}

func (p *peer) recordPromise(reported peerPromise) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.promise = reported
}

// setRaftProcess records the process at the other end of a new Raft connection. It must be called
// before the first RPC is sent.
func (p *peer) setRaftProcess(process [16]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.raft = process
}
