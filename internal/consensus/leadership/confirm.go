// Package leadership confirms that this node is still the leader, which makes reads linearizable. A
// Confirmer checks leadership with a probe round. A Lease avoids the round by relying on each
// voter's Promise not to elect another leader while the lease is valid.
package leadership

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// ErrNotMaster indicates that this node is not, or is no longer, the established leader.
var ErrNotMaster = errors.New("this node is not the master")

// ErrUnconfirmed indicates that a probe round timed out without a quorum.
var ErrUnconfirmed = errors.New("a quorum of voters did not respond in time")

// A round probes a minimal quorum first. These limits bound the delay before it probes the rest.
const (
	minWidenDelay = time.Millisecond
	maxWidenDelay = 20 * time.Millisecond
)

// Confirmer runs probe rounds, which ask the voters for their current term. If a majority,
// including this node, is still in the term that this node leads, then no other leader was elected
// before the round started. Otherwise the nodes that voted for that leader would have stored a
// higher term, and any two majorities overlap (Raft thesis, section 6.4, with term probes instead
// of heartbeats). This argument does not depend on clocks. A response counts only if it carries the
// round's nonce and arrives on an authenticated connection.
//
// One round is in flight at a time. Callers that arrive during a round share the next one, which is
// started by the goroutine that reads the last response of the current round.
type Confirmer struct {
	host    *host.Host
	roster  *roster.Roster
	prober  *probe.Prober
	observe func(time.Duration)

	mu      sync.Mutex
	current *round // the round in flight
	next    *round // collects callers for the next round; nil if there are none
	nonce   uint64
	first   *roster.Peer  // the voter to probe first, because it completed the last round
	average time.Duration // smoothed round duration
	timer   *time.Timer   // fires to probe the remaining voters, then to time out the round

	last  confirmation
	stats RoundStats
}

type confirmation struct {
	term  uint64
	start time.Duration // when the round started (clock.Boot)
}

// round is one probe round. Confirmer.mu guards its fields. Waiters read err after done is closed.
type round struct {
	done      chan struct{}
	err       error
	term      uint64
	nonce     uint64
	start     time.Duration // clock.Boot
	startMono time.Duration // clock.Mono
	acks      uint64        // mask of the nodes that confirmed the term
	probed    uint64        // mask of the nodes probed
	wide      bool          // all nodes have been probed
}

// NewConfirmer returns a Confirmer that probes through p. The caller must pass the links' events to
// Connected and HandleTerm. If observe is not nil, it receives the duration of each confirmed
// round.
func NewConfirmer(h *host.Host, r *roster.Roster, p *probe.Prober, observe func(time.Duration)) *Confirmer {
	c := &Confirmer{host: h, roster: r, prober: p, observe: observe}
	c.timer = time.AfterFunc(time.Hour, c.expire)
	return c
}

// ConfirmedTerm is like Probe, and also returns the term that this node leads.
func (c *Confirmer) ConfirmedTerm(ctx context.Context) (term uint64, err error) {
	if err := c.Probe(ctx); err != nil {
		return 0, err
	}
	term, ok := c.host.EstablishedTerm()
	if !ok {
		return 0, ErrNotMaster
	}
	return term, nil
}

// Probe returns nil if a round that started during the call confirmed this node as the established
// leader. Concurrent callers share rounds.
func (c *Confirmer) Probe(ctx context.Context) error {
	r := c.join()
	select {
	case <-r.done:
		return r.err
	default:
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// join returns a round that starts after the call.
func (c *Confirmer) join() *round {
	c.mu.Lock()
	if c.current != nil {
		if c.next == nil {
			c.next = &round{done: make(chan struct{})}
		}
		r := c.next
		c.mu.Unlock()
		return r
	}
	r := &round{done: make(chan struct{})}
	targets := c.start(r)
	c.mu.Unlock()
	c.send(r.nonce, targets)
	return r
}

// start starts round r, which may complete immediately. No other round may be in flight. It returns
// the voters that the caller must probe after releasing the lock.
func (c *Confirmer) start(r *round) []*roster.Peer {
	c.nonce++
	r.nonce = c.nonce
	r.start, r.startMono = c.host.Clock.Boot(), clock.Mono()
	c.stats.Started++
	term, ok := c.host.EstablishedTerm()
	if !ok {
		c.finish(r, ErrNotMaster)
		return nil
	}
	r.term, r.acks = term, roster.SelfBit
	c.current = r
	q := c.roster.Quorum()
	if q.Met(r.acks) {
		c.complete(r)
		return nil
	}
	c.timer.Reset(c.widenDelay())
	return c.minimalQuorum(r, q)
}

func (c *Confirmer) widenDelay() time.Duration {
	return min(max(2*c.average, minWidenDelay), maxWidenDelay)
}

// minimalQuorum picks just enough voters for a quorum, starting with c.first.
func (c *Confirmer) minimalQuorum(r *round, q *roster.Quorum) []*roster.Peer {
	targets := make([]*roster.Peer, 0, 4)
	take := func(p *roster.Peer) {
		if p != nil && !q.Met(r.acks|r.probed) && r.probed&p.Bit == 0 && probe.Linked(p) {
			r.probed |= p.Bit
			targets = append(targets, p)
		}
	}
	take(c.first)
	for _, p := range c.roster.Others() {
		take(p)
	}
	return targets
}

func (c *Confirmer) widen(r *round) (targets []*roster.Peer) {
	if !r.wide {
		c.stats.Widened++
	}
	r.wide = true
	for _, p := range c.roster.Others() {
		if r.probed&p.Bit == 0 && probe.Linked(p) {
			r.probed |= p.Bit
			targets = append(targets, p)
		}
	}
	return targets
}

// send probes the given peers. The caller must not hold c.mu.
func (c *Confirmer) send(nonce uint64, to []*roster.Peer) {
	for _, p := range to {
		c.prober.RequestTerm(p, nonce)
	}
}

// HandleTerm processes p's response to a probe.
func (c *Confirmer) HandleTerm(p *roster.Peer, nonce, term uint64) {
	c.mu.Lock()
	r := c.current
	if r == nil || r.nonce != nonce {
		c.mu.Unlock()
		c.host.ObserveTerm(term)
		return
	}
	var targets []*roster.Peer
	start := r.startMono
	switch {
	case term > r.term:
		c.finish(r, ErrNotMaster)
	case term < r.term:
		targets = c.widen(r) // the peer has not learned of the election yet
	default:
		r.acks |= p.Bit
		if c.roster.Quorum().Met(r.acks) {
			c.first = p
			c.complete(r)
		}
	}
	confirmed := c.last.start == r.start && c.current == nil
	if c.current == nil && c.next != nil {
		r, c.next = c.next, nil
		targets = c.start(r)
	}
	nonce = r.nonce
	c.mu.Unlock()
	c.send(nonce, targets)
	c.host.ObserveTerm(term)
	if confirmed && c.observe != nil {
		c.observe(clock.Mono() - start)
	}
}

// complete finishes a round that reached a quorum. It fails the round if leadership was lost.
func (c *Confirmer) complete(r *round) {
	if term, ok := c.host.EstablishedTerm(); !ok || term != r.term {
		c.finish(r, ErrNotMaster)
		return
	}
	took := clock.Mono() - r.startMono
	c.average += (took - c.average) / 8
	if c.last.term != r.term {
		c.host.RefreshView() // this node can now be reported as master
	}
	c.last = confirmation{r.term, r.start}
	c.finish(r, nil)
}

func (c *Confirmer) finish(r *round, err error) {
	if err != nil {
		c.stats.Failed++
	} else {
		c.stats.Confirmed++
	}
	r.err = err
	close(r.done)
	if c.current == r {
		c.current = nil
	}
}

// expire runs when the round's timer fires. It probes the remaining voters if those probed first
// are slow to respond. After two election timeouts, it fails the round.
func (c *Confirmer) expire() {
	c.mu.Lock()
	r := c.current
	if r == nil {
		c.mu.Unlock()
		return
	}
	var targets []*roster.Peer
	elapsed := clock.Mono() - r.startMono
	switch late, limit := c.widenDelay(), c.host.ContactWindow(); {
	case elapsed >= limit:
		c.finish(r, ErrUnconfirmed)
		if c.next != nil {
			r, c.next = c.next, nil
			targets = c.start(r)
		}
	case elapsed >= late:
		targets = c.widen(r)
		c.timer.Reset(limit - elapsed)
	default:
		c.timer.Reset(late - elapsed)
	}
	nonce := r.nonce
	c.mu.Unlock()
	c.send(nonce, targets)
}

// Connected probes a newly connected peer if a round is in flight.
func (c *Confirmer) Connected(p *roster.Peer) {
	c.mu.Lock()
	r := c.current
	if r == nil {
		c.mu.Unlock()
		return
	}
	r.probed |= p.Bit
	nonce := r.nonce
	c.mu.Unlock()
	c.send(nonce, []*roster.Peer{p})
}

// Abandon fails the pending rounds after this node has lost leadership.
func (c *Confirmer) Abandon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current != nil {
		c.finish(c.current, ErrNotMaster)
	}
	if c.next != nil {
		c.finish(c.next, ErrNotMaster)
		c.next = nil
	}
}

// Refresh starts a round unless the last one is recent, so that an idle master stays confirmed.
func (c *Confirmer) Refresh(now, recent time.Duration) {
	term, ok := c.host.EstablishedTerm()
	c.mu.Lock()
	last, busy := c.last, c.current != nil
	c.mu.Unlock()
	if ok && !busy && (last.term != term || now-last.start >= recent) {
		c.join()
	}
}

// Age returns how long ago the last successful round started and whether it was in the given term.
func (c *Confirmer) Age(term uint64, now time.Duration) (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(0, now-c.last.start), c.last.term == term && term != 0
}

// Stats returns the statistics of all rounds so far.
func (c *Confirmer) Stats() RoundStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// Close fails the pending rounds and stops the timer.
func (c *Confirmer) Close() {
	c.timer.Stop()
	c.Abandon()
}

// RoundStats describes probe rounds.
type RoundStats struct {
	Started, Confirmed, Failed uint64
	Widened                    uint64 // rounds that probed more than a minimal quorum
}
