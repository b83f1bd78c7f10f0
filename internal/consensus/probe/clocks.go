package probe

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/roster"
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
func (l *link) wallClock(now, maxAge time.Duration) (time.Duration, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.wall.wall, l.mu.wall.sent != 0 && now-l.mu.wall.sent < maxAge
}

func (l *link) recordClock(s clockSample, maxAge time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.replaces(l.mu.wall, maxAge) {
		l.mu.wall = s
	}
}

func (s *Prober) recordTime(p *roster.Peer, r *roster.Report, sent, now time.Duration, on *Events) {
	took, maxAge := now-sent, s.host.ElectionTimeout
	if r.Wall != 0 && took < maxAge {
		// Assume that the peer read its clock halfway through the round trip.
		wall := time.Duration(r.Wall) * time.Millisecond
		linkTo(p).recordClock(clockSample{wall: wall - sent - took/2, sent: sent, rtt: took}, maxAge)
	}
	switch {
	case r.Master:
		if on.MasterTime != nil && r.Age < s.host.ContactWindow() && r.Term >= s.host.HighestTerm() {
			on.MasterTime(r.ClusterTime, sent)
		}
	case r.TimeKnown && on.PeerTime != nil && took < maxAge:
		on.PeerTime(r.ClusterTime, sent)
	}
}

// Clocks returns the voters' recently reported wall clocks. The result is empty until a Raft
// configuration is known. Clocks is safe for concurrent use.
func (s *Prober) Clocks() Clocks {
	voters := s.roster.Latest().Voters
	now := s.host.Clock.Boot()
	c := Clocks{Voters: len(voters)}
	if slices.Contains(voters, s.host.ID) {
		own := max(-now, min(clock.WallMinusBoot(s.host.Clock), time.Duration(maxWall)*time.Millisecond-now))
		c.Reported = append(c.Reported, WallClock{s.host.ID, own})
	}
	for _, p := range s.roster.Others() {
		if wall, ok := linkTo(p).wallClock(now, s.host.ContactWindow()); ok && slices.Contains(voters, p.ID) {
			c.Reported = append(c.Reported, WallClock{p.ID, wall})
		}
	}
	return c
}
