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
var ErrNotMaster = errors.New("this node is not the established leader")

// ErrUnconfirmed indicates that a probe round timed out without a quorum.
var ErrUnconfirmed = errors.New("a quorum of voters did not respond in time")

// A round probes a minimal quorum first, and the remaining voters after a delay within these
// limits.
const (
	minLate = time.Millisecond
	maxLate = 20 * time.Millisecond
)

// confirmer runs probe rounds. A round queries voters for their current term. If a majority,
// including this node, is still in the term that this node leads, then no other leader was elected
// before the round started: its voters would have stored a higher term, and any two majorities
// overlap (Raft thesis, section 6.4, with term probes instead of heartbeats). This does not depend
// on clocks. A response counts only if it carries the round's nonce and arrives on an authenticated
// connection.
//
// One round is in flight at a time. Callers that arrive during a round share the next one, which is
// started by the goroutine that reads the last response of the current round.
type confirmer struct {
	host   *host
	leader *leadership
	roster *roster

	mu     sync.Mutex
	flight *round // the round in flight
	next   *round // collects callers for the next round; nil if there are none
	nonce  uint64
	first  *link         // the voter to probe first: the last one that completed a round
	usual  time.Duration // smoothed round duration
	timer  *time.Timer   // widens the round, and later times it out

	last  confirmed
	stats RoundStats
}

// confirmation is the last successful round.
type confirmed struct {
	term  uint64
	start time.Duration // clock.Boot
}

// round is one probe round. confirmer.mu guards its fields. Waiters read err after done is closed.
type round struct {
	done  chan struct{}
	err   error
	term  uint64
	nonce uint64
	start time.Duration // clock.Boot
	began time.Duration // clock.Mono
	acks  uint64        // mask of the nodes that confirmed the term
	asked uint64        // mask of the nodes probed
	wide  bool          // all nodes have been probed
}

func newConfirmer(r *roster) *confirmer {
	c := &confirmer{host: r.host, leader: r.leader, roster: r}
	c.timer = time.AfterFunc(time.Hour, c.expire)
	return c
}

// Confirm returns nil if this node was the established leader at some time during the call, so that
// reading its state machine afterward is linearizable. It uses the lease if that is enabled and
// valid, and a probe round otherwise. It is safe for concurrent use.
func (n *Node) Confirm(ctx context.Context) error {
	if n.lease.confirms() {
		return nil
	}
	return n.Probe(ctx)
}

// Probe is like Confirm but never relies on the lease. Concurrent callers share rounds.
func (n *Node) Probe(ctx context.Context) error { return n.confirm.probe(ctx) }

// confirmedTerm returns the term that this node leads, confirmed by a round that starts after the
// call.
func (c *confirmer) leading(ctx context.Context) (term uint64, err error) {
	if err := c.probe(ctx); err != nil {
		return 0, err
	}
	term, ok := c.leader.leading()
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
	if c.flight != nil {
		if c.next == nil {
			c.next = &round{done: make(chan struct{})}
		}
		r := c.next
		c.mu.Unlock()
		return r
	}
	r := &round{done: make(chan struct{})}
	ask := c.begin(r)
	c.mu.Unlock()
	c.ask(r.nonce, ask)
	return r
}

// start starts a round, which may complete immediately. No round may be in flight. It returns the
// voters to probe once the lock is released.
func (c *confirmer) begin(r *round) []*link {
	c.nonce++
	r.nonce = c.nonce
	r.start, r.began = c.host.cfg.Clock.Boot(), clock.Mono()
	c.stats.Begun++
	term, ok := c.leader.leading()
	if !ok {
		c.finish(r, ErrNotMaster)
		return nil
	}
	r.term, r.acks = term, selfBit
	c.flight = r
	q := c.roster.quorum.Load()
	if q.met(r.acks) {
		c.settle(r)
		return nil
	}
	c.timer.Reset(c.late())
	return c.fewest(r, q)
}

// widenDelay returns how long to wait for the first voters before probing the rest.
func (c *confirmer) late() time.Duration { return min(max(2*c.usual, minLate), maxLate) }

// minimalQuorum picks just enough voters for a quorum, preferring the one that completed the last
// round.
func (c *confirmer) fewest(r *round, q *quorum) []*link {
	ask := make([]*link, 0, 4)
	take := func(l *link) {
		if l != nil && !q.met(r.acks|r.asked) && r.asked&l.peer.bit == 0 && l.up() {
			r.asked |= l.peer.bit
			ask = append(ask, l)
		}
	}
	take(c.first)
	for _, p := range c.roster.others() {
		take(p.link)
	}
	return ask
}

func (c *confirmer) widen(r *round) (ask []*link) {
	if !r.wide {
		c.stats.Widened++
	}
	r.wide = true
	for _, p := range c.roster.others() {
		if r.asked&p.bit == 0 && p.link.up() {
			r.asked |= p.bit
			ask = append(ask, p.link)
		}
	}
	return ask
}

// send sends the probes. The caller must not hold the lock.
func (c *confirmer) ask(nonce uint64, to []*link) {
	if len(to) == 0 {
		return
	}
	var frame [1 + nonceLen]byte
	frame[0] = askTerm
	binary.BigEndian.PutUint64(frame[1:], nonce)
	for _, l := range to {
		l.send(frame[:])
	}
}

// handleResponse processes a term response received on l.
func (c *confirmer) answered(l *link, nonce, term uint64) {
	c.mu.Lock()
	r := c.flight
	if r == nil || r.nonce != nonce {
		c.mu.Unlock()
		c.leader.sawTerm(term)
		return
	}
	var ask []*link
	began := r.began
	switch {
	case term > r.term:
		c.finish(r, ErrNotMaster)
	case term < r.term:
		ask = c.widen(r) // that node has not learned of the election yet
	default:
		r.acks |= l.peer.bit
		if c.roster.quorum.Load().met(r.acks) {
			c.first = l
			c.settle(r)
		}
	}
	confirmed := c.last.start == r.start && c.flight == nil
	if c.flight == nil && c.next != nil {
		r, c.next = c.next, nil
		ask = c.begin(r)
	}
	nonce = r.nonce
	c.mu.Unlock()
	c.ask(nonce, ask)
	c.leader.sawTerm(term)
	if observe := c.host.cfg.Observe.Round; confirmed && observe != nil {
		observe(clock.Mono() - began)
	}
}

// complete finishes a round that reached a quorum. The round succeeds if this node still leads the
// term.
func (c *confirmer) settle(r *round) {
	if term, ok := c.leader.leading(); !ok || term != r.term {
		c.finish(r, ErrNotMaster)
		return
	}
	took := clock.Mono() - r.began
	c.usual += (took - c.usual) / 8
	if c.last.term != r.term {
		c.host.look() // this node can now be reported as master
	}
	c.last = confirmed{r.term, r.start}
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
	if c.flight == r {
		c.flight = nil
	}
}

// expire is called when the first voters are late, and again when the round times out after two
// election timeouts.
func (c *confirmer) expire() {
	c.mu.Lock()
	r := c.flight
	if r == nil {
		c.mu.Unlock()
		return
	}
	var ask []*link
	lasted := clock.Mono() - r.began
	switch late, limit := c.late(), c.host.window(); {
	case lasted >= limit:
		c.finish(r, ErrUnconfirmed)
		if c.next != nil {
			r, c.next = c.next, nil
			ask = c.begin(r)
		}
	case lasted >= late:
		ask = c.widen(r)
		c.timer.Reset(limit - lasted)
	default:
		c.timer.Reset(late - lasted)
	}
	nonce := r.nonce
	c.mu.Unlock()
	c.ask(nonce, ask)
}

// connected probes a newly connected peer if a round is in flight.
func (c *confirmer) connected(l *link) {
	c.mu.Lock()
	r := c.flight
	if r == nil {
		c.mu.Unlock()
		return
	}
	r.asked |= l.peer.bit
	nonce := r.nonce
	c.mu.Unlock()
	c.ask(nonce, []*link{l})
}

// abandon fails all rounds because this node has lost leadership.
func (c *confirmer) abandon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.flight != nil {
		c.finish(c.flight, ErrNotMaster)
	}
	if c.next != nil {
		c.finish(c.next, ErrNotMaster)
		c.next = nil
	}
}

// refresh starts a round unless the last one is recent, so that an idle master stays confirmed.
func (c *confirmer) refresh(now, recent time.Duration) {
	term, ok := c.leader.leading()
	c.mu.Lock()
	last, busy := c.last, c.flight != nil
	c.mu.Unlock()
	if ok && !busy && (last.term != term || now-last.start >= recent) {
		c.join()
	}
}

// age returns the time since the last confirmation, and whether that was in term.
func (c *confirmer) age(term uint64, now time.Duration) (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(0, now-c.last.start), c.last.term == term && term != 0
}

func (c *confirmer) figures() RoundStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// close fails all rounds and stops the timer.
func (c *confirmer) close() {
	c.timer.Stop()
	c.abandon()
}
