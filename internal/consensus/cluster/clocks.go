package cluster

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Clocks are the wall clocks of the voters.
type Clocks struct {
	Voters int // of the latest configuration
	// Heard are the clocks that voters have reported within the last two election timeouts, and
	// that of this node if it is a voter.
	Heard []WallClock
}

// WallClock is the wall clock of one voter.
type WallClock struct {
	ID string
	// Wall is the time since the Unix epoch minus CLOCK_BOOTTIME of this node. For another node the
	// error is at most half the time that its answer took, and so less than half an election
	// timeout.
	Wall time.Duration
}

// latestWall is the latest plausible wall clock, ms since the epoch, in the year 2116. Differences
// of nanoseconds up to there fit in 63 bits.
const latestWall = math.MaxInt64 / int64(time.Millisecond) / 2

// sighting is a wall clock that another node has reported in answer to a ping.
type sighting struct {
	wall  time.Duration // minus our CLOCK_BOOTTIME
	asked time.Duration // our CLOCK_BOOTTIME then; 0 before the first
	took  time.Duration // until the answer
}

// better reports whether s, which is newer, replaces old. The quicker answer is more exact, until
// it is too old.
func (s sighting) better(old sighting, fresh time.Duration) bool {
	return old.asked == 0 || s.took <= old.took || s.asked-old.asked > fresh
}

// wallOf is a peer's wall clock, if it was reported within the last while.
func (p *peer) wallOf(now, while time.Duration) (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.wall.wall, p.mu.wall.asked != 0 && now-p.mu.wall.asked < while
}

func (p *peer) showed(s sighting, fresh time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.better(p.mu.wall, fresh) {
		p.mu.wall = s
	}
}

// reportedTime uses what a report, asked for at asked, says about the time.
func (s *probes) reportedTime(p *peer, r *report, asked, now time.Duration) {
	took, fresh := now-asked, s.host.cfg.ElectionTimeout
	if r.wall != 0 && took < fresh {
		wall := time.Duration(r.wall) * time.Millisecond // at half of took, give or take as much
		p.showed(sighting{wall: wall - asked - took/2, asked: asked, took: took}, fresh)
	}
	to := &s.host.cfg.Observe
	switch {
	case r.master:
		if to.MasterTime != nil && r.age < s.host.window() && r.term >= s.net.leader.highest.Load() {
			to.MasterTime(r.instant, asked)
		}
	case r.timed && to.VouchedTime != nil && took < fresh:
		to.VouchedTime(r.instant, asked)
	}
}

// Clocks returns the voters' wall clocks as reported lately. Before there is a configuration it has
// no voters. It is safe for concurrent use.
func (n *Node) Clocks() Clocks {
	voters := n.roster.quorum.Load().latest().ids
	now := n.cfg.Clock.Boot()
	c := Clocks{Voters: len(voters)}
	if slices.Contains(voters, n.cfg.NodeID) {
		own := max(-now, min(clock.Wall(n.cfg.Clock), time.Duration(latestWall)*time.Millisecond-now))
		c.Heard = append(c.Heard, WallClock{n.cfg.NodeID, own})
	}
	for _, p := range n.roster.others() {
		if wall, ok := p.wallOf(now, n.window()); ok && slices.Contains(voters, p.id) {
			c.Heard = append(c.Heard, WallClock{p.id, wall})
		}
	}
	return c
}
