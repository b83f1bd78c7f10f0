package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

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

// confirmer runs probe rounds, which ask the voters for their current term. If a majority,
// including this node, is still in the term that this node leads, then no other leader was elected
// before the round started. Otherwise the nodes that voted for that leader would have stored a
// higher term, and any two majorities overlap (Raft thesis, section 6.4, with term probes instead
// of heartbeats). This argument does not depend on clocks. A response counts only if it carries the
// round's nonce and arrives on an authenticated connection.
//
// One round is in flight at a time. Callers that arrive during a round share the next one, which is
// started by the goroutine that reads the last response of the current round.
type confirmer struct {
	host   *host
	leader *leadership
	roster *roster

	mu      sync.Mutex
	current *round // the round in flight
	next    *round // collects callers for the next round; nil if there are none
	nonce   uint64
	first   *link         // the voter to probe first, because it completed the last round
	average time.Duration // smoothed round duration
	timer   *time.Timer   // fires to probe the remaining voters, then to time out the round

	last  confirmation
	stats RoundStats
}

type confirmation struct {
	term  uint64
	start time.Duration // when the round started (clock.Boot)
}

// round is one probe round. confirmer.mu guards its fields. Waiters read err after done is closed.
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

func newConfirmer(r *roster) *confirmer {
	c := &confirmer{host: r.host, leader: r.leader, roster: r}
	c.timer = time.AfterFunc(time.Hour, c.expire)
	return c
}

// Confirm returns nil if this node was the established leader at some time during the call, so that
// reading its state machine afterward is linearizable. It uses the lease if leases are enabled and
// the lease is valid; otherwise it runs a probe round. It is safe for concurrent use.
func (n *Node) Confirm(ctx context.Context) error {
	if n.lease.confirms() {
		return nil
	}
	return n.Probe(ctx)
}

// Probe is like Confirm but never relies on the lease. Concurrent callers share rounds.
func (n *Node) Probe(ctx context.Context) error { return n.confirm.probe(ctx) }

func (c *confirmer) confirmedTerm(ctx context.Context) (term uint64, err error) {
	if err := c.probe(ctx); err != nil {
		return 0, err
	}
	term, ok := c.leader.establishedTerm()
	if !ok {
		return 0, ErrNotMaster
	}
	return term, nil
}

func (c *confirmer) probe(ctx context.Context) error {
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
func (c *confirmer) join() *round {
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
func (c *confirmer) start(r *round) []*link {
	c.nonce++
	r.nonce = c.nonce
	r.start, r.startMono = c.host.cfg.Clock.Boot(), clock.Mono()
	c.stats.Started++
	term, ok := c.leader.establishedTerm()
	if !ok {
		c.finish(r, ErrNotMaster)
		return nil
	}
	r.term, r.acks = term, selfBit
	c.current = r
	q := c.roster.quorum.Load()
	if q.met(r.acks) {
		c.complete(r)
		return nil
	}
	c.timer.Reset(c.widenDelay())
	return c.minimalQuorum(r, q)
}

func (c *confirmer) widenDelay() time.Duration {
	return min(max(2*c.average, minWidenDelay), maxWidenDelay)
}

// minimalQuorum picks just enough voters for a quorum, starting with c.first.
func (c *confirmer) minimalQuorum(r *round, q *quorum) []*link {
	targets := make([]*link, 0, 4)
	take := func(l *link) {
		if l != nil && !q.met(r.acks|r.probed) && r.probed&l.peer.bit == 0 && l.up() {
			r.probed |= l.peer.bit
			targets = append(targets, l)
		}
	}
	take(c.first)
	for _, p := range c.roster.others() {
		take(p.link)
	}
	return targets
}

func (c *confirmer) widen(r *round) (targets []*link) {
	if !r.wide {
		c.stats.Widened++
	}
	r.wide = true
	for _, p := range c.roster.others() {
		if r.probed&p.bit == 0 && p.link.up() {
			r.probed |= p.bit
			targets = append(targets, p.link)
		}
	}
	return targets
}

// send probes the peers on the given links. The caller must not hold c.mu.
func (c *confirmer) send(nonce uint64, to []*link) {
	if len(to) == 0 {
		return
	}
	var frame [1 + nonceLen]byte
	frame[0] = reqTerm
	binary.BigEndian.PutUint64(frame[1:], nonce)
	for _, l := range to {
		l.send(frame[:])
	}
}

func (c *confirmer) handleResponse(l *link, nonce, term uint64) {
	c.mu.Lock()
	r := c.current
	if r == nil || r.nonce != nonce {
		c.mu.Unlock()
		c.leader.observeTerm(term)
		return
	}
	var targets []*link
	start := r.startMono
	switch {
	case term > r.term:
		c.finish(r, ErrNotMaster)
	case term < r.term:
		targets = c.widen(r) // the peer has not learned of the election yet
	default:
		r.acks |= l.peer.bit
		if c.roster.quorum.Load().met(r.acks) {
			c.first = l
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
	c.leader.observeTerm(term)
	if observe := c.host.cfg.Observe.Round; confirmed && observe != nil {
		observe(clock.Mono() - start)
	}
}

// complete finishes a round that reached a quorum. It fails the round if leadership was lost.
func (c *confirmer) complete(r *round) {
	if term, ok := c.leader.establishedTerm(); !ok || term != r.term {
		c.finish(r, ErrNotMaster)
		return
	}
	took := clock.Mono() - r.startMono
	c.average += (took - c.average) / 8
	if c.last.term != r.term {
		c.host.refreshView() // this node can now be reported as master
	}
	c.last = confirmation{r.term, r.start}
	c.stats.Time += took
	c.finish(r, nil)
}

func (c *confirmer) finish(r *round, err error) {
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
func (c *confirmer) expire() {
	c.mu.Lock()
	r := c.current
	if r == nil {
		c.mu.Unlock()
		return
	}
	var targets []*link
	elapsed := clock.Mono() - r.startMono
	switch late, limit := c.widenDelay(), c.host.contactWindow(); {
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

// connected probes a newly connected peer if a round is in flight.
func (c *confirmer) connected(l *link) {
	c.mu.Lock()
	r := c.current
	if r == nil {
		c.mu.Unlock()
		return
	}
	r.probed |= l.peer.bit
	nonce := r.nonce
	c.mu.Unlock()
	c.send(nonce, []*link{l})
}

func (c *confirmer) abandon() {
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

// refresh starts a round unless the last one is recent, so that an idle master stays confirmed.
func (c *confirmer) refresh(now, recent time.Duration) {
	term, ok := c.leader.establishedTerm()
	c.mu.Lock()
	last, busy := c.last, c.current != nil
	c.mu.Unlock()
	if ok && !busy && (last.term != term || now-last.start >= recent) {
		c.join()
	}
}

// age returns how long ago the last successful round started and whether it was in the given term.
func (c *confirmer) age(term uint64, now time.Duration) (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(0, now-c.last.start), c.last.term == term && term != 0
}

func (c *confirmer) statistics() RoundStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

func (c *confirmer) close() {
	c.timer.Stop()
	c.abandon()
}
