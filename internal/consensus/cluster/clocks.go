package cluster

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Clocks holds the voters' wall clocks.
type Clocks struct {
	Voters int // number of voters in the latest configuration
	// Reported holds the clocks reported within the last two election timeouts. It includes this
	// node's clock if this node is a voter.
	Reported []WallClock
}

// WallClock is a voter's wall clock reading.
type WallClock struct {
	ID string
	// Wall is the time since the Unix epoch minus this node's CLOCK_BOOTTIME. For a peer, the error
	// is at most half the round-trip time, and so less than half an election timeout.
	Wall time.Duration
}

// maxWall is the latest plausible wall clock time in Unix milliseconds (the year 2116). The limit
// keeps the difference between any two readings within the range of a time.Duration.
const maxWall = math.MaxInt64 / int64(time.Millisecond) / 2

type clockSample struct {
	wall time.Duration // the peer's wall clock minus the local CLOCK_BOOTTIME
	sent time.Duration // when the ping was sent (CLOCK_BOOTTIME); 0 if there is no sample
	rtt  time.Duration
}

// replaces reports whether the newer sample s should replace old. A shorter round trip makes a
// sample more accurate, so a more accurate old sample is kept until its age exceeds maxAge.
func (s clockSample) replaces(old clockSample, maxAge time.Duration) bool {
	return old.sent == 0 || s.rtt <= old.rtt || s.sent-old.sent > maxAge
}

// wallClock returns the peer's wall clock and whether it was reported within maxAge.
func (p *peer) wallClock(now, maxAge time.Duration) (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.wall.wall, p.mu.wall.sent != 0 && now-p.mu.wall.sent < maxAge
}

func (p *peer) recordClock(s clockSample, maxAge time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.replaces(p.mu.wall, maxAge) {
		p.mu.wall = s
	}
}

func (s *probes) recordTime(p *peer, r *report, sent, now time.Duration) {
	took, maxAge := now-sent, s.host.cfg.ElectionTimeout
	if r.wall != 0 && took < maxAge {
		// Assume that the peer read its clock halfway through the round trip.
		wall := time.Duration(r.wall) * time.Millisecond
		p.recordClock(clockSample{wall: wall - sent - took/2, sent: sent, rtt: took}, maxAge)
	}
	observe := &s.host.cfg.Observe
	switch {
	case r.master:
		if observe.MasterTime != nil && r.age < s.host.contactWindow() && r.term >= s.net.leader.highestTerm.Load() {
			observe.MasterTime(r.clusterTime, sent)
		}
	case r.timeKnown && observe.PeerTime != nil && took < maxAge:
		observe.PeerTime(r.clusterTime, sent)
	}
}

// Clocks returns the voters' recently reported wall clocks. The result is empty until a Raft
// configuration is known. Clocks is safe for concurrent use.
func (n *Node) Clocks() Clocks {
	voters := n.roster.quorum.Load().latest().ids
	now := n.cfg.Clock.Boot()
	c := Clocks{Voters: len(voters)}
	if slices.Contains(voters, n.cfg.NodeID) {
		own := max(-now, min(clock.WallMinusBoot(n.cfg.Clock), time.Duration(maxWall)*time.Millisecond-now))
		c.Reported = append(c.Reported, WallClock{n.cfg.NodeID, own})
	}
	for _, p := range n.roster.others() {
		if wall, ok := p.wallClock(now, n.contactWindow()); ok && slices.Contains(voters, p.id) {
			c.Reported = append(c.Reported, WallClock{p.id, wall})
		}
	}
	return c
}
