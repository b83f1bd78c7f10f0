package leadership

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A lease lets the leader confirm its leadership without contacting other nodes (Raft thesis,
// section 6.4.1). A node that acknowledges an append promises not to help elect another leader for
// one election timeout (see promise.go). So once a majority has acknowledged appends sent at
// time s or later, no other leader can be elected before s plus an election timeout, as measured by
// those nodes. Clocks need only run at about the same rate; see leaseNumerator. The proof is in
// docs/adr/0022-leases.md.

// The lease lasts 80% of an election timeout. The kernel adjusts clock rates by at most 10% plus
// 500 ppm (tick and freq in adjtimex(2)). In the worst case, the leader's clock is slow and the
// other clocks are fast by that much. The other nodes' election timeout then expires after
// (1−0.1005)/(1+0.1005) = 81.7% of its length, as measured by the leader.
const (
	leaseNumerator   = 8
	leaseDenominator = 10
)

// timestamp is a reading of three clocks. A lease must be valid according to all of them, because
// each can miss a pause: the monotonic clock stops while the machine is suspended, and if a
// hypervisor stops the boot clock too, the only trace may be a step of the wall clock.
type timestamp struct {
	boot time.Duration // the host's clock
	mono time.Duration // clock.Mono
	wall time.Duration // since the Unix epoch
}

// within reports whether t is less than d after start on every clock. A wall clock that has been
// set back by that much is just as suspect as one that has been set forward.
func (t timestamp) within(start timestamp, d time.Duration) bool {
	return t.boot-start.boot < d && t.mono-start.mono < d && (t.wall-start.wall).Abs() < d
}

// Lease tracks how long this node may assume that it is the leader. It is safe for concurrent use.
type Lease struct {
	host        *host.Host
	roster      *roster.Roster
	net         *peernet.Network
	legacyPeers func() bool

	length   time.Duration // 0 if leases are disabled
	grant    atomic.Pointer[grant]
	released atomic.Pointer[host.Position] // the latest waiver granted, or nil; see Release

	// Counts of Confirm calls that used the lease or fell back to a probe round.
	used, missed atomic.Uint64

	mu struct {
		sync.Mutex
		term uint64                     // the term in which the times below were recorded
		sent map[*roster.Peer]timestamp // send time of the newest append that each peer acknowledged
	}
}

// NewLease returns a lease. Unless it is enabled, it is never valid. legacyPeers reports whether a
// peer may run release 0.1.0; nil means that none does.
func NewLease(h *host.Host, r *roster.Roster, n *peernet.Network, enabled bool, legacyPeers func() bool) *Lease {
	l := &Lease{host: h, roster: r, net: n, legacyPeers: legacyPeers}
	if !clock.CountsSuspend() {
		h.Log.Warn("leases are disabled: the kernel or a sandbox denies access to CLOCK_BOOTTIME, which is needed to account for system suspend")
	} else if enabled {
		l.length = leaseLength(h.ElectionTimeout)
	}
	return l
}

// grant is a computed lease. It is immutable.
type grant struct {
	term   uint64
	quorum *roster.Quorum
	// sent is the start of the lease. A quorum has acknowledged appends sent at or after this time.
	sent timestamp
}

// leaseLength returns the lease duration for an election timeout. Nodes compare their timeouts in
// whole milliseconds, so any remainder is ignored.
func leaseLength(election time.Duration) time.Duration {
	return election.Truncate(time.Millisecond) * leaseNumerator / leaseDenominator
}

func (l *Lease) recordAck(p *roster.Peer, term uint64, sent timestamp) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.mu.term {
		l.mu.term, l.mu.sent = term, map[*roster.Peer]timestamp{}
	}
	if term == l.mu.term && l.mu.sent[p].mono < sent.mono {
		l.mu.sent[p] = sent
	}
}

// renew recomputes the lease. The lease starts at the latest time t such that a quorum has
// acknowledged appends sent at or after t. At least one peer must have acknowledged an append.
func (l *Lease) renew(q *roster.Quorum, others []*roster.Peer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	newest := slices.SortedFunc(slices.Values(others), func(a, b *roster.Peer) int {
		return cmp.Compare(l.mu.sent[b].mono, l.mu.sent[a].mono)
	})
	mask := uint64(roster.SelfBit)
	for _, p := range newest {
		sent, ok := l.mu.sent[p]
		if !ok {
			continue
		}
		if mask |= p.Bit; q.Met(mask) {
			l.grant.Store(&grant{l.mu.term, q, sent})
			return
		}
	}
	l.grant.Store(nil)
}

func (l *Lease) release(waiver host.Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := l.released.Load(); last == nil || last.Compare(waiver) < 0 {
		l.released.Store(&waiver)
	}
}

// isReleased reports whether a successor could still use a waiver to depose the leader of term.
// Once an entry past the waiver is committed, a majority refuses to vote for any log that the
// waiver covers.
func (l *Lease) isReleased(term, committed uint64) bool {
	waiver := l.released.Load()
	return waiver != nil && waiver.Compare(host.Position{Term: term, Index: committed}) >= 0
}

// validAt reports whether the lease for the given term was valid at the given time. The caller must
// read the clock before reading the term, so that a lease released in between does not count.
func (l *Lease) validAt(now timestamp, term uint64, q *roster.Quorum) bool {
	if l.length == 0 || l.isReleased(term, l.host.Committed()) {
		return false
	}
	if q.Met(roster.SelfBit) {
		return true // another leader would need this node's vote
	}
	g := l.grant.Load()
	return g != nil && g.term == term && g.quorum == q && now.within(g.sent, l.length)
}

func (l *Lease) now() timestamp {
	wall := time.Duration(l.host.Clock.WallMilli()) * time.Millisecond
	return timestamp{l.host.Clock.Exact(), clock.Mono(), wall}
}

// Confirms reports whether the lease proves that this node was the leader at some point during the
// call.
func (l *Lease) Confirms() bool {
	if l.length == 0 {
		return false
	}
	now := l.now()
	if term, ok := l.host.EstablishedTerm(); ok && l.validAt(now, term, l.roster.Quorum()) {
		l.used.Add(1)
		return true
	}
	l.missed.Add(1)
	return false
}

// Claim is an in-flight append whose send time may start a lease.
type Claim struct {
	peer *roster.Peer
	// process is the peer process that made the lease promise, or zero if there is none.
	process [16]byte
	sent    timestamp
}

// Claim records the send time of an append to p. It must be called before the append is sent.
func (l *Lease) Claim(p *roster.Peer) Claim {
	if l.length == 0 {
		return Claim{}
	}
	return Claim{p, l.promisingProcess(p), l.now()}
}

// Acknowledged renews the lease after a successful append in the given term. The acknowledgment
// counts only if it came from a process that makes the lease promise. It is enough to check that
// the peer's process is the same before and after the append, because a new process is recorded
// before anything is sent to it.
func (l *Lease) Acknowledged(c Claim, term uint64) {
	if c.process == [16]byte{} || l.promisingProcess(c.peer) != c.process {
		return
	}
	l.recordAck(c.peer, term, c.sent)
	l.renew(l.roster.Quorum(), l.roster.Others())
}

// tooShort reports whether a peer's promise could end before this node's lease does.
func (l *Lease) tooShort(promise time.Duration) bool {
	return promise.Milliseconds() < l.host.ElectionTimeout.Milliseconds()
}

// shortPromise describes a voter whose acknowledgments do not count toward the lease, or returns
// "".
func (l *Lease) shortPromise() string {
	voters := l.roster.Latest().Voters
	for _, p := range l.roster.Others() {
		last, _ := p.LastReport()
		if last.Election > 0 && l.tooShort(last.Election) && slices.Contains(voters, p.ID) {
			return fmt.Sprintf("%s has an election timeout of %v", p.ID, last.Election)
		}
	}
	return ""
}

// raftProcess identifies the process that receives a peer's Raft RPCs. It is nil before the first
// dial.
type raftProcess struct{ instance atomic.Pointer[[16]byte] }

// Dialed records the process at the other end of a new Raft connection to p. It must be called
// before the first RPC is sent.
func (*Lease) Dialed(p *roster.Peer, instance [16]byte) {
	roster.State[raftProcess](p).instance.Store(&instance)
}

// promisingProcess returns the ID of the process that receives p's Raft RPCs, provided that it has
// made the promise for at least this node's election timeout. Otherwise it returns zero.
func (l *Lease) promisingProcess(p *roster.Peer) [16]byte {
	last, _ := p.LastReport()
	dialed := roster.State[raftProcess](p).instance.Load()
	if dialed == nil || *dialed != last.Instance || l.tooShort(last.Election) {
		return [16]byte{}
	}
	return last.Instance
}

// Release suspends the lease and sends p a waiver, which lets p campaign despite the lease promise
// as long as its log is no longer than this node's is now. If the handover fails, the lease resumes
// with the next committed entry. Release must be called before p is asked to campaign.
func (l *Lease) Release(p *roster.Peer) error {
	term, ok := l.host.ElectedTerm()
	if !ok {
		return ErrNotMaster
	}

	waiver := host.Position{Term: term, Index: math.MaxUint64}
	request := binary.BigEndian.AppendUint64(nil, term)
	if l.legacyPeers == nil || !l.legacyPeers() { // in 0.1.0, a waiver covers the whole term
		waiver.Index = l.host.Raft().LastIndex()
		request = binary.BigEndian.AppendUint64(request, waiver.Index)
	}
	l.release(waiver)

	ctx, cancel := context.WithTimeout(l.host.Ctx, l.host.ContactWindow())
	defer cancel()
	c, err := l.net.Dial(ctx, p, peernet.KindRelease)
	if err != nil {
		return err
	}
	_, err = c.Request(ctx, l.host.ContactWindow(), request)
	return err
}

// Reasons why there is no valid lease.
const (
	LeaseDisabled = "read-mode"        // leases are disabled
	LeaseReplica  = "not-master"       // this node is not the established leader
	LeaseReleased = "handover"         // a handover is in progress
	LeaseVoters   = "voters"           // voters have a shorter election timeout
	LeaseNoAcks   = "acknowledgements" // no quorum has acknowledged a recent append
)

// LeaseStats describes the leader lease. Reason is one of the constants above, or "" if the lease
// is valid. Detail is its human-readable form.
type LeaseStats struct {
	Reason, Detail string
	Used, Missed   uint64 // Confirm calls that used the lease or fell back to a probe round
	Withheld       uint64 // votes withheld because of the lease promise
}

// Stats describes the lease. It does not set Withheld; see Promise.Withheld.
func (l *Lease) Stats() LeaseStats {
	s := LeaseStats{Used: l.used.Load(), Missed: l.missed.Load()}
	now := l.now()
	term, ok := l.host.EstablishedTerm()
	q := l.roster.Quorum()
	switch {
	case l.length == 0:
		s.Reason, s.Detail = LeaseDisabled, `read-mode is not set to "lease"`
	case !ok:
		s.Reason, s.Detail = LeaseReplica, "this node is not the master"
	case l.isReleased(term, l.host.Committed()):
		s.Reason, s.Detail = LeaseReleased, "the lease was released for a planned failover"
	case l.validAt(now, term, q):
	default:
		s.Reason, s.Detail = LeaseNoAcks, fmt.Sprintf("no quorum has acknowledged an append within %v", l.length)
		if why := l.shortPromise(); why != "" {
			s.Reason, s.Detail = LeaseVoters, why
		}
	}
	return s
}
