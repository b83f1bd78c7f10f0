package raftfsm

import (
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Every entry costs each node an fsync, several messages and several wakeups, regardless of its
// size, so it pays to put many requests into one entry. Small batches accumulate while an entry is
// in flight. After that entry is applied, the Proposer lingers briefly, so that the clients that
// just received replies can send their next requests. See docs/adr/0004-entries.md.
//
// A shared connection has only one batch in the Proposer at a time, like any other. To keep its
// later writes from missing an entry, it can withdraw a queued batch in order to extend it, and the
// next entry waits for a batch that is known to follow. See docs/adr/0078-shared-connections.md.

const (
	// flushBytes is the queue size at which requests are sent without waiting for the in-flight
	// entry. At this size the fixed cost of an entry is negligible.
	flushBytes = 128 << 10
	// maxLinger limits the wait for new requests from clients that just received replies.
	maxLinger = 2 * time.Millisecond
	// maxSkips caps the number of entries that are sent without lingering after a linger times out.
	maxSkips = 256
	// manySenders is a number of senders that is unlikely to arrive by chance during a linger.
	manySenders = 16
)

// batching decides when queued requests become an entry. It is guarded by the Proposer's lock.
type batching struct {
	// awaited holds the connections (Batch.Origin) that are about to submit a batch.
	awaited  map[int64]bool
	expected int           // number of queued senders to linger for; 0 if not lingering
	until    time.Duration // clock.Mono at which lingering ends
	timer    *time.Timer   // wakes Run when lingering ends
	skips    int           // remaining entries to send without lingering
	backoff  int           // value of skips after the last timeout
}

// ready reports whether the queued requests may be sent, given the number of entries in flight.
func (c *batching) ready(q *partQueue, inFlight int) bool {
	switch {
	case len(q.parts) == 0:
		return false
	case q.bytes >= flushBytes:
		return true
	case inFlight > 0:
		return false
	case len(c.awaited) > 0 && clock.Mono() < c.until:
		return false
	case c.expected == 0:
		return true
	case q.senders >= c.expected:
		// A few unrelated requests often end the wait by chance, so a small success proves little.
		c.backoff = c.backoff * 7 / 8
		if c.expected >= manySenders {
			c.backoff = 0
		}
		c.expected = 0
		return true
	case clock.Mono() < c.until:
		return false
	}
	// These clients do not send new requests promptly, so lingering only adds latency. Back off.
	c.backoff = min(2*c.backoff+1, maxSkips)
	c.expected, c.skips = 0, c.backoff
	return true
}

func (c *batching) stop() {
	c.expected, c.until = 0, 0
	clear(c.awaited)
}

// linger delays the next entry until the awaited batches and the given number of senders are
// queued, or a short timeout expires. took is the last entry's latency.
func (c *batching) linger(senders int, took time.Duration, wake func()) {
	if c.skips > 0 {
		c.skips--
		senders = 0
	}

	wait := min(2*took, maxLinger)
	c.expected, c.until = senders, clock.Mono()+wait
	switch {
	case senders <= 1 && len(c.awaited) == 0: // the first batch ends the wait, so no timer is needed
	case c.timer == nil:
		c.timer = time.AfterFunc(wait, wake)
	default:
		c.timer.Reset(wait)
	}
}

// senders estimates how many of an application's concurrent tasks have a write in t, and how many
// will write as soon as t completes. An ordinary connection belongs to one task, which may well
// write again. On a shared connection, each command belongs to a different task, and a read that t
// holds up typically leads to a write.
func (t *part) senders() (now, next int) {
	backlog := &t.batch.Backlog
	if !backlog.Shared.Load() {
		return 1, 1
	}

	reads := 0
	for i := t.from; i < t.to; i++ {
		if t.batch.Requests[i].Spec.Do.Route == command.RouteRead {
			reads++
		}
	}
	return max(t.to-t.from-reads, 1), reads + int(backlog.Commands.Load())
}

// Withdraw takes b back if it is still queued for the next entry, and reports whether it did.
// None of the requests has then been executed or will be completed. The caller should extend b and
// submit it again at once, because the next entry waits for it, although for no more than 2 ms.
func (p *Proposer) Withdraw(b *command.Batch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	// A busy connection must not postpone its batch, either by taking it out when it is due or by
	// moving it to the end of a long queue.
	if !p.acceptsLocked() || p.readyLocked() || p.mu.turns.congested || !p.mu.queue.isShort() {
		return false
	}

	at := slices.IndexFunc(p.mu.queue.parts, func(t queued) bool { return t.batch == b })
	if at < 0 || p.mu.queue.parts[at].from > 0 {
		return false
	}
	p.mu.queue.drop(at, 1)
	p.mu.batching.awaited[b.Origin] = true
	return true
}

// partQueue holds client requests in arrival order, in two sections: light parts first, then heavy
// parts, which are known to be expensive. Entries are filled from the two sections in turn.
type partQueue struct {
	parts   []queued
	heavy   int // number of heavy parts
	bytes   int // total encoded size
	senders int // sum over all parts
}

type queued struct {
	part
	size    int
	senders int // see part.senders
	rank    int // sort key, used only by giveTurnLocked
}

func (q *partQueue) push(t part, size int) {
	at := len(q.parts) - q.heavy
	if t.limit > 0 {
		at = len(q.parts)
	}
	q.insert(at, t, size)
}

func (q *partQueue) insert(at int, t part, size int) {
	if t.limit > 0 {
		q.heavy++
	}
	t.queuedAt = clock.Mono()
	senders, _ := t.senders()
	q.parts = slices.Insert(q.parts, at, queued{part: t, size: size, senders: senders})
	q.senders += senders
	q.bytes += size
}

// isShort reports whether one entry will take the whole queue.
func (q *partQueue) isShort() bool {
	requests := 0
	for i := 0; i < len(q.parts) && requests < maxRequests; i++ {
		requests += q.parts[i].to - q.parts[i].from
	}
	return requests < maxRequests && q.bytes < flushBytes && q.heavy == 0
}

// light returns the parts that may share an entry.
func (q *partQueue) light() []queued { return q.parts[:len(q.parts)-q.heavy] }

func (q *partQueue) drop(from, n int) {
	for _, t := range q.parts[from : from+n] {
		q.bytes -= t.size
		q.senders -= t.senders
		if t.limit > 0 {
			q.heavy--
		}
	}
	q.parts = slices.Delete(q.parts, from, from+n)
}
