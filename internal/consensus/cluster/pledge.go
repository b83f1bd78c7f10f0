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

// The pledge: after a node has heard from a leader it votes for nobody, itself included, for one
// election timeout. Every node keeps it, as any leader may use leases. raft has a similar rule, but
// forgets the leader when it is restarted and at some changes of its state. So the pledge is
// enforced where a vote is stored. It counts from raft's last contact, which raft records before
// it acknowledges an append. raft also records one when it votes and when it ceases to lead: the
// node then withholds votes for longer than necessary, never for less.
//
//   - A process that has just started does not know what its predecessor has acknowledged. It does
//     not vote for an election timeout, or for its predecessor's if that was longer.
//   - In a handover of the leadership the pledge does not count. The leader first gives up its
//     lease for the rest of its term and says so to the successor. Only then it asks the successor
//     to stand for election. The successor marks its requests for votes (LeadershipTransfer) only
//     in the very next term. So a TimeoutNow that arrives late does not end a later leader's lease.
//
// Time is measured by the monotonic clock. If the machine is suspended, pledges last longer.

// pledge says when this node must not vote. It is safe for concurrent use.
type pledge struct {
	host   *host
	stable *raftlog.Stable
	leader *leadership

	opened   time.Duration // clock.Mono when this process began to use the data directory
	withheld atomic.Uint64 // votes

	mu struct {
		sync.Mutex
		first    time.Duration // how long after opened this node gives no vote
		yielded  uint64        // the last term whose leader has given up its lease
		transfer vote          // the last one that was requested in a handover
	}
}

// recall prepares the pledge when this process begins to use the data directory. The process that
// used it before has ended by then.
func (p *pledge) recall(stable *raftlog.Stable) error {
	p.stable, p.opened = stable, clock.Mono()
	before := p.stable.LeasePromise()
	own := uint64(p.host.cfg.ElectionTimeout.Milliseconds()) // of a setting
	first := max(p.host.cfg.ElectionTimeout, time.Duration(min(before, uint64(time.Hour.Milliseconds())))*time.Millisecond)
	p.mu.Lock()
	p.mu.first = first
	p.mu.Unlock()
	if before >= own {
		return nil // the first vote replaces a longer one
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

// errPledged is why a vote is withheld.
var errPledged = errors.New("this node has lately heard from a leader, or may have before it was started")

// mayVote returns why a vote must not be given now, or nil. raft calls it on its main loop, where
// it also records contacts.
func (p *pledge) mayVote(v vote) error {
	if p.setAside(v, p.host.cfg.NodeID) {
		return nil
	}
	r := p.leader.raftNode()
	if r == nil || p.forbids(clock.Mono(), clock.Since(r.LastContact()), p.host.cfg.ElectionTimeout) {
		p.withheld.Add(1)
		return errPledged
	}
	if !p.forgets(p.host.cfg.ElectionTimeout) {
		return nil
	}
	return p.stable.SetLeasePromise(uint64(p.host.cfg.ElectionTimeout.Milliseconds())) // of a setting
}

// forbids reports whether this node must not vote at now, by clock.Mono. Its last contact with a
// leader was as long ago as silent says.
func (p *pledge) forbids(now, silent, election time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return silent < election || now-p.opened < p.mu.first
}

// forgets reports, once, whether the pledge of an earlier process may have been longer than this
// one's. It must be called after that pledge has ended.
func (p *pledge) forgets(election time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	longer := p.mu.first > election
	p.mu.first = min(p.mu.first, election)
	return longer
}

// setAside reports whether a vote belongs to a handover, so that the pledge does not count.
func (p *pledge) setAside(v vote, self string) bool {
	if v.candidate == self {
		return p.stands(v.term)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.transfer == v
}

// stands reports whether this node may stand for election in a term because the leader of the
// term before it has given up its lease.
func (p *pledge) stands(term uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.yielded+1 == term
}

// asked records a request for a vote, before raft handles it.
func (p *pledge) asked(r *raft.RequestVoteRequest) {
	if !r.LeadershipTransfer {
		return
	}
	candidate := r.Addr
	if len(candidate) == 0 {
		candidate = r.Candidate //nolint:staticcheck // what raft takes if there is no address
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.transfer = vote{r.Term, string(candidate)}
}

// heard records that the leader of a term has given up its lease, or uses none.
func (p *pledge) heard(term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.yielded = max(p.mu.yielded, term)
}

// serveYield receives that a leader has given up its lease.
func (p *pledge) serveYield(from *peerconn.Hello, request []byte) []byte {
	f := peerconn.NewDecoder(request)
	term := f.Uint64()
	if !f.Done() || p.host.hooks.cut(from.From) != nil {
		return nil
	}
	p.heard(term)
	return []byte{1}
}

// pledged is what a peer has reported about its pledge.
type pledged struct {
	process  [16]byte // that has reported it; zero if none has
	election time.Duration
}

// unpledged says why the peer's pledge does not serve a leader with that election timeout, "" if
// it does.
func (p *peer) unpledged(election time.Duration) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch last := &p.mu.pledged; {
	case last.process == [16]byte{}:
		return "has not answered yet"
	case last.election.Milliseconds() != election.Milliseconds():
		return fmt.Sprintf("has an election timeout of %v", last.election)
	}
	return ""
}

// pledgedProcess is the process that answers raft's requests. It is zero unless that process is
// known to keep the pledge for that election timeout.
func (p *peer) pledgedProcess(election time.Duration) [16]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := &p.mu.pledged
	if last.process != p.mu.raft || last.election.Milliseconds() != election.Milliseconds() {
		return [16]byte{}
	}
	return last.process
}

// pledges records what a process of the peer has reported about its pledge.
func (p *peer) pledges(reported pledged) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.pledged = reported
}

// answersRaft records the process at the other end of a new connection for raft's requests. It
// must be called before the first request is sent.
func (p *peer) answersRaft(process [16]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.raft = process
}
