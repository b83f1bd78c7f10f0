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

// A lease lets the leader confirm itself without asking other nodes (Raft thesis, section 6.4.1).
// A node that acknowledges an append promises not to help elect another leader for one election
// timeout (see pledge.go). So once a majority has acknowledged appends that were sent at s or
// later, no other leader is elected before s plus an election timeout, by the clocks of those
// nodes. The clocks must only run at about the same speed; see leaseShare.
// docs/adr/0022-leases.md has the proof.

// The lease lasts for leaseShare/leaseWhole of an election timeout. The kernel changes the speed
// of its clocks by at most 10 % and 500 ppm (adjtimex(2), tick and freq). In the worst case the
// leader's clock is that slow and the others are that fast. Then their election timeout ends after
// (1−0.1005)/(1+0.1005) = 81.7 % of one by the leader's clock.
const (
	leaseShare = 8
	leaseWhole = 10
)

// instant is the present by two clocks. A lease must hold by both, so one of them may be wrong:
// the monotonic clock stands still while the machine is suspended, and faults shift Config.Clock.
type instant struct {
	boot time.Duration // Config.Clock
	mono time.Duration // clock.Mono
}

// lease says how long this node may consider itself the leader. It is safe for concurrent use.
type lease struct {
	host   *host
	leader *leadership
	roster *roster
	net    *network

	length time.Duration // 0 if leases are not wanted; set before the node runs
	grant  atomic.Pointer[grant]
	ended  atomic.Uint64 // the last term in which this node has given up its lease for good

	used, missed atomic.Uint64 // confirmations by a lease, and by a round although leases are wanted

	mu struct {
		sync.Mutex
		term uint64            // of sent
		sent map[*peer]instant // when the newest append that the peer has acknowledged was sent
	}
}

// grant is a lease that was computed. It never changes.
type grant struct {
	term   uint64
	quorum *quorum
	sent   instant // the lease begins here; a majority has acknowledged this append or a newer one
}

// leaseLength is how long a lease lasts with an election timeout. Nodes compare their timeouts
// in whole milliseconds, so the rest does not count.
func leaseLength(election time.Duration) time.Duration {
	return election.Truncate(time.Millisecond) * leaseShare / leaseWhole
}

// note records that p has acknowledged an append of a term.
func (l *lease) note(p *peer, term uint64, sent instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.mu.term {
		l.mu.term, l.mu.sent = term, map[*peer]instant{}
	}
	if term == l.mu.term && l.mu.sent[p].mono < sent.mono {
		l.mu.sent[p] = sent
	}
}

// renew computes the lease: it lasts from when the newest append was sent that a majority of q
// has acknowledged, or a newer one. Only acknowledgements of others count.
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

// end gives up the lease of a term for good.
func (l *lease) end(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended.Store(max(l.ended.Load(), term))
}

// holds reports whether the lease of a term, which this node leads, held at now. The caller must
// read now first and the term after it, so that a lease that was given up meanwhile does not
// count.
func (l *lease) holds(now instant, term uint64, q *quorum) bool {
	if l.length == 0 || l.ended.Load() >= term {
		return false
	}
	if q.met(selfBit) {
		return true // another leader would need this node's own vote
	}
	g := l.grant.Load()
	return g != nil && g.term == term && g.quorum == q && now.boot-g.sent.boot < l.length && now.mono-g.sent.mono < l.length
}

func (l *lease) now() instant { return instant{l.host.cfg.Clock.Exact(), clock.Mono()} }

// confirms reports whether the lease confirms that this node was the established leader at an
// instant after the call began.
func (l *lease) confirms() bool {
	if l.length == 0 {
		return false
	}
	now := l.now()
	if term, ok := l.leader.leading(); ok && l.holds(now, term, l.roster.quorum.Load()) {
		l.used.Add(1)
		return true
	}
	l.missed.Add(1)
	return false
}

// claim is an append under way, from whose sending the lease may count.
type claim struct {
	peer    *peer
	process [16]byte // that keeps the pledge; zero if the append does not count
	sent    instant
}

// claim must be called before an append is sent.
func (l *lease) claim(p *peer) claim {
	if l.length == 0 {
		return claim{}
	}
	return claim{p, p.pledgedProcess(l.host.cfg.ElectionTimeout), l.now()}
}

// acknowledged renews the lease after an append of a term was acknowledged with success. The
// acknowledgement counts if it came from a process that keeps the pledge. If this is the known
// process both before and after, it has answered: a connection to another process is recorded
// before anything is sent on it.
func (l *lease) acknowledged(c claim, term uint64) {
	if c.process == [16]byte{} || c.peer.pledgedProcess(l.host.cfg.ElectionTimeout) != c.process {
		return
	}
	l.note(c.peer, term, c.sent)
	q := l.roster.quorum.Load()
	if l.unpledged(q) != "" {
		q = nil // there is no lease until all voters keep the pledge
	}
	l.renew(q, l.roster.others())
}

// unpledged names a voter that is not known to keep the pledge with this node's election timeout,
// and says why. It is "" if all voters do.
func (l *lease) unpledged(q *quorum) string {
	if q == nil {
		return "the configuration is not known yet"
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
			if why := p.unpledged(l.host.cfg.ElectionTimeout); why != "" {
				return id + " " + why
			}
		}
	}
	return ""
}

// yield gives up the lease of the term this node leads, for good, and informs p. It must be called
// before p is asked to stand for election.
func (l *lease) yield(p *peer) error {
	term, ok := l.leader.electedIn()
	if !ok {
		return ErrNotMaster
	}
	l.end(term)
	ctx, cancel := context.WithTimeout(l.host.ctx, l.host.window())
	defer cancel()
	c, err := l.net.dial(ctx, p, kindYield)
	if err != nil {
		return err
	}
	_, err = c.Request(ctx, l.host.window(), binary.BigEndian.AppendUint64(nil, term))
	return err
}

// Why a lease does not hold.
const (
	LeaseUnwanted = "read-mode"        // leases are not wanted
	LeaseReplica  = "not-master"       // this node is not the established leader
	LeaseYielded  = "handover"         // a handover was begun in this term
	LeaseVoters   = "voters"           // a voter is not known to keep the pledge
	LeaseSilence  = "acknowledgements" // no majority has lately acknowledged an append
)

// LeaseStats are about leases. Off is the reason why this node's lease does not hold, one of the
// constants above, or "" if it holds. Why is the same as text.
type LeaseStats struct {
	Off, Why     string
	Used, Missed uint64 // confirmations by a lease, and by a round although leases are wanted
	Withheld     uint64 // votes this node has not given because of its pledge
}

// figures are the counters and the present state of the lease.
func (l *lease) figures() LeaseStats {
	s := LeaseStats{Used: l.used.Load(), Missed: l.missed.Load()}
	now := l.now()
	term, ok := l.leader.leading()
	q := l.roster.quorum.Load()
	switch {
	case l.length == 0:
		s.Off, s.Why = LeaseUnwanted, "read-mode is not lease"
	case !ok:
		s.Off, s.Why = LeaseReplica, "this node is not the master"
	case l.ended.Load() >= term:
		s.Off, s.Why = LeaseYielded, "a handover was begun in this term"
	case l.holds(now, term, q):
	default:
		s.Off, s.Why = LeaseSilence, fmt.Sprintf("no majority has acknowledged an append within %v", l.length)
		if why := l.unpledged(q); why != "" {
			s.Off, s.Why = LeaseVoters, why
		}
	}
	return s
}
