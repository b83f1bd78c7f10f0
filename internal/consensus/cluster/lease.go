package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A lease lets the leader confirm its leadership without contacting other nodes (Raft thesis,
// section 6.4.1). A node that acknowledges an append promises not to help elect another leader for
// one election timeout (see leasepromise.go). So once a majority has acknowledged appends sent at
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

// timestamp is a reading of two clocks. A lease must be valid according to both, because either one
// can be wrong: the monotonic clock stops while the machine is suspended, and fault injection
// shifts Config.Clock.
type timestamp struct {
	boot time.Duration // Config.Clock
	mono time.Duration // clock.Mono
}

// lease tracks how long this node may assume that it is the leader. It is safe for concurrent use.
type lease struct {
	host   *host
	leader *leadership
	roster *roster
	net    *network

	length   time.Duration // 0 if leases are disabled; set before the node runs
	grant    atomic.Pointer[grant]
	released atomic.Uint64 // last term in which the lease was released

	// Counts of Confirm calls that used the lease or fell back to a probe round.
	used, missed atomic.Uint64

	mu struct {
		sync.Mutex
		term uint64              // the term in which the times below were recorded
		sent map[*peer]timestamp // send time of the newest append that each peer acknowledged
	}
}

// grant is a computed lease. It is immutable.
type grant struct {
	term   uint64
	quorum *quorum
	// sent is the start of the lease. A quorum has acknowledged appends sent at or after this time.
	sent timestamp
}

// leaseLength returns the lease duration for an election timeout. Nodes compare their timeouts in
// whole milliseconds, so any remainder is ignored.
func leaseLength(election time.Duration) time.Duration {
	return election.Truncate(time.Millisecond) * leaseNumerator / leaseDenominator
}

func (l *lease) recordAck(p *peer, term uint64, sent timestamp) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.mu.term {
		l.mu.term, l.mu.sent = term, map[*peer]timestamp{}
	}
	if term == l.mu.term && l.mu.sent[p].mono < sent.mono {
		l.mu.sent[p] = sent
	}
}

// renew recomputes the lease. The lease starts at the latest time t such that a quorum has
// acknowledged appends sent at or after t. At least one peer must have acknowledged an append.
func (l *lease) renew(q *quorum, others []*peer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	newest := slices.SortedFunc(slices.Values(others), func(a, b *peer) int {
		return cmp.Compare(l.mu.sent[b].mono, l.mu.sent[a].mono)
	})
	mask := uint64(selfBit)
	for _, p := range newest {
		sent, ok := l.mu.sent[p]
		if !ok {
			continue
		}
		if mask |= p.bit; q.met(mask) {
			l.grant.Store(&grant{l.mu.term, q, sent})
			return
		}
	}
	l.grant.Store(nil)
}

func (l *lease) release(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.released.Store(max(l.released.Load(), term))
}

// validAt reports whether the lease for the given term was valid at the given time. The caller must
// read the clock before reading the term, so that a lease released in between does not count.
func (l *lease) validAt(now timestamp, term uint64, q *quorum) bool {
	if l.length == 0 || l.released.Load() >= term {
		return false
	}
	if q.met(selfBit) {
		return true // another leader would need this node's vote
	}
	g := l.grant.Load()
	return g != nil && g.term == term && g.quorum == q && now.boot-g.sent.boot < l.length && now.mono-g.sent.mono < l.length
}

func (l *lease) now() timestamp { return timestamp{l.host.cfg.Clock.Exact(), clock.Mono()} }

// confirms reports whether the lease proves that this node was the leader at some point during the
// call.
func (l *lease) confirms() bool {
	if l.length == 0 {
		return false
	}
	now := l.now()
	if term, ok := l.leader.establishedTerm(); ok && l.validAt(now, term, l.roster.quorum.Load()) {
		l.used.Add(1)
		return true
	}
	l.missed.Add(1)
	return false
}

// claim is an in-flight append whose send time may start a lease.
type claim struct {
	peer *peer
	// process is the peer process that made the lease promise, or zero if there is none.
	process [16]byte
	sent    timestamp
}

// claim records the send time of an append to p. It must be called before the append is sent.
func (l *lease) claim(p *peer) claim {
	if l.length == 0 {
		return claim{}
	}
	return claim{p, p.promisingProcess(l.host.cfg.ElectionTimeout), l.now()}
}

// acknowledged renews the lease after a successful append in the given term. The acknowledgment
// counts only if it came from a process that makes the lease promise. It is enough to check that
// the peer's process is the same before and after the append, because a new process is recorded
// before anything is sent to it.
func (l *lease) acknowledged(c claim, term uint64) {
	if c.process == [16]byte{} || c.peer.promisingProcess(l.host.cfg.ElectionTimeout) != c.process {
		return
	}
	l.recordAck(c.peer, term, c.sent)
	q := l.roster.quorum.Load()
	if l.missingPromise(q) != "" {
		q = nil // no lease until all voters make the promise
	}
	l.renew(q, l.roster.others())
}

// missingPromise describes a voter that is not known to make the lease promise with this node's
// election timeout. It returns "" if there is no such voter.
func (l *lease) missingPromise(q *quorum) string {
	if q == nil {
		return "the cluster membership is not known yet"
	}
	for i := range q.sets {
		for _, id := range q.sets[i].ids {
			if id == l.host.cfg.NodeID {
				continue
			}
			p := l.roster.peer(id)
			if p == nil {
				return id + " is not connected"
			}
			if why := p.missingPromise(l.host.cfg.ElectionTimeout); why != "" {
				return id + " " + why
			}
		}
	}
	return ""
}

// releaseLease permanently releases the current term's lease and informs p. It must be called
// before p is asked to campaign.
func (l *lease) releaseLease(p *peer) error {
	term, ok := l.leader.electedTerm()
	if !ok {
		return ErrNotMaster
	}
	l.release(term)
	ctx, cancel := context.WithTimeout(l.host.ctx, l.host.contactWindow())
	defer cancel()
	c, err := l.net.dial(ctx, p, kindRelease)
	if err != nil {
		return err
	}
	_, err = c.Request(ctx, l.host.contactWindow(), binary.BigEndian.AppendUint64(nil, term))
	return err
}

// Reasons why there is no valid lease.
const (
	LeaseDisabled = "read-mode"        // leases are disabled
	LeaseReplica  = "not-master"       // this node is not the established leader
	LeaseReleased = "handover"         // a handover was started in this term
	LeaseVoters   = "voters"           // a voter is not known to make the lease promise
	LeaseNoAcks   = "acknowledgements" // no quorum has acknowledged a recent append
)

// LeaseStats describes the leader lease. Reason is one of the constants above, or "" if the lease
// is valid. Detail is its human-readable form.
type LeaseStats struct {
	Reason, Detail string
	Used, Missed   uint64 // Confirm calls that used the lease or fell back to a probe round
	Withheld       uint64 // votes withheld because of the lease promise
}

func (l *lease) statistics() LeaseStats {
	s := LeaseStats{Used: l.used.Load(), Missed: l.missed.Load()}
	now := l.now()
	term, ok := l.leader.establishedTerm()
	q := l.roster.quorum.Load()
	switch {
	case l.length == 0:
		s.Reason, s.Detail = LeaseDisabled, `read-mode is not set to "lease"`
	case !ok:
		s.Reason, s.Detail = LeaseReplica, "this node is not the master"
	case l.released.Load() >= term:
		s.Reason, s.Detail = LeaseReleased, "the lease was released for a planned failover in this term"
	case l.validAt(now, term, q):
	default:
		s.Reason, s.Detail = LeaseNoAcks, fmt.Sprintf("no quorum has acknowledged an append within %v", l.length)
		if why := l.missingPromise(q); why != "" {
			s.Reason, s.Detail = LeaseVoters, why
		}
	}
	return s
}
