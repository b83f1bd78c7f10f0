package raftfsm

import (
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// An entry costs every node a sync, several messages and wake-ups, whatever it holds. So it is
// best to put many requests into one entry. While an entry is on its way, small batches gather.
// When it was applied, the connections that it answered get some time to send their next requests.
// See docs/adr/0010-group-commit.md.

const (
	// fullBytes is the size from which on waiting requests do not wait for the entry under way. At
	// this size an entry of their own costs little in comparison.
	fullBytes = 128 << 10
	// longestWait bounds the wait for connections that were just answered.
	longestWait = 2 * time.Millisecond
	// maxSkips is how many entries are sent without a wait after many waits in vain.
	maxSkips = 64
)

// batching decides when waiting requests become an entry. It is guarded by the Proposer's lock.
type batching struct {
	expected int           // how many batches to wait for, 0 for none
	until    time.Duration // clock.Mono at which the wait ends
	timer    *time.Timer   // wakes Run at that time
	skips    int           // how many entries are sent without a wait
	vain     int           // skips after the last wait in vain
}

// ready reports whether requests may be sent now; flying entries are on their way.
func (c *batching) ready(q *partQueue, flying int) bool {
	switch {
	case len(q.parts) == 0:
		return false
	case q.bytes >= fullBytes:
		return true
	case flying > 0:
		return false
	case c.expected == 0:
		return true
	case len(q.parts) >= c.expected:
		c.expected, c.vain = 0, 0
		return true
	case clock.Mono() < c.until:
		return false
	}
	// These connections do not send their next request as soon as they are answered. They must not
	// be delayed for the chance that they do.
	c.vain = min(2*c.vain+1, maxSkips)
	c.expected, c.skips = 0, c.vain
	return true
}

// end ends a wait.
func (c *batching) end() { c.expected = 0 }

// begin begins a wait, when no entry is on its way any more. batches is how many were answered or
// waited meanwhile: with all of them the next entry is worth sending. took is how long the last one
// needed.
func (c *batching) begin(batches int, took time.Duration, wake func()) {
	if c.skips > 0 {
		c.skips--
		return
	}
	wait := min(2*took, longestWait)
	c.expected, c.until = batches, clock.Mono()+wait
	if c.timer == nil {
		c.timer = time.AfterFunc(wait, wake)
		return
	}
	c.timer.Reset(wait)
}

// partQueue is the queue of client requests, in order of arrival. Parts that are known to be much
// work stand behind all others, and take turns with them.
type partQueue struct {
	parts []queued
	heavy int // how many parts of that kind there are
	bytes int // encoded size of them all
}

// queued is a part that waits for an entry, with the encoded size of its requests.
type queued struct {
	part
	size int
	rank int // scratch of giveTurnLocked
}

// push adds a part behind those of its kind.
func (q *partQueue) push(t part, size int) {
	at := len(q.parts) - q.heavy
	if t.most > 0 {
		at = len(q.parts)
	}
	q.insert(at, t, size)
}

func (q *partQueue) insert(at int, t part, size int) {
	if t.most > 0 {
		q.heavy++
	}
	q.parts = slices.Insert(q.parts, at, queued{part: t, size: size})
	q.bytes += size
}

// light are the parts that may share an entry.
func (q *partQueue) light() []queued { return q.parts[:len(q.parts)-q.heavy] }

// drop removes n parts of one kind, beginning with the one at from.
func (q *partQueue) drop(from, n int) {
	for _, t := range q.parts[from : from+n] {
		q.bytes -= t.size
		if t.most > 0 {
			q.heavy--
		}
	}
	q.parts = slices.Delete(q.parts, from, from+n)
}
