package transport

import (
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// Every commit waits for the leader's disk, so that disk alone can slow down the cluster. The
// leader writes an entry while it replicates the entry, which makes each append a fair comparison:
// the round trip includes the follower's sync, and any further wait is due to the leader's disk.
// See docs/adr/0081-disk-latency.md.

const (
	// A follower outpaces the leader in a period if its acknowledgments wait for the leader's disk
	// slowFactor times as long as their round trips, and at least minDiskWait on average.
	slowFactor  = 4
	minDiskWait = 10 * time.Millisecond
	// The leader's disk is slow after slowPeriods such periods in a row. A period ends with the
	// first append after comparisonPeriod, so a single stall counts once, however long it is.
	slowPeriods      = 5
	comparisonPeriod = time.Second
	// comparisonExpiry is how long the result remains valid if no further period ends.
	comparisonExpiry = 5 * time.Second
)

// diskComparison compares the leader's disk with one follower's. It is safe for concurrent use.
type diskComparison struct {
	mu       sync.Mutex
	term     uint64
	outpaced int // consecutive periods in which the follower has outpaced the leader
	current  period
}

// period holds the totals of the appends since its start.
type period struct {
	start               time.Duration // clock.Mono
	appends             int
	roundTrip, diskWait time.Duration
}

// record adds an append that the follower acknowledged after roundTrip, and that was on the
// leader's disk diskWait later.
func (c *diskComparison) record(term uint64, now, roundTrip, diskWait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		c.term, c.outpaced, c.current = term, 0, period{start: now}
	}

	p := &c.current
	p.appends++
	p.roundTrip += roundTrip
	p.diskWait += diskWait
	if now-p.start < comparisonPeriod {
		return
	}

	if p.diskWait >= max(slowFactor*p.roundTrip, time.Duration(p.appends)*minDiskWait) {
		c.outpaced++
	} else {
		c.outpaced = 0
	}
	c.current = period{start: now}
}

func (c *diskComparison) leaderIsSlow(term uint64, now time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term == term && c.outpaced >= slowPeriods && now-c.current.start < comparisonExpiry
}

// Outpaces reports whether p has, for the last few seconds before now (clock.Mono), stored entries
// much faster than this node, which is the leader of the given term.
func Outpaces(p *roster.Peer, term uint64, now time.Duration) bool {
	return followerOf(p).disk.leaderIsSlow(term, now)
}
