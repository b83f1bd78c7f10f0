package cluster

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A network can deliver small packets and lose large ones, for instance through a tunnel with a
// small MTU whose ICMP messages are blocked. Then heartbeats, probes and pings arrive, and entries
// do not. The leader notices that, because it sends them. If its entries reach no majority it gives
// up the leadership, as with a hanging disk. The others elect a leader among themselves, without
// the entries that did not arrive.

const (
	// abstainFor is how many election timeouts such a leader does not stand for election. Its log
	// is the longest, so the others would vote for it.
	abstainFor = 16
	// If the network is as bad for the next leader, a change helps only for a moment. So each time
	// a node waits longer until it gives up the leadership again.
	firstStay   = 10 * time.Second
	longestStay = time.Hour
)

var (
	errUndelivered = errors.New("nothing is sent: entries reach no majority, and another node should lead")
	errAbstains    = errors.New("this node has just given up the leadership")
)

// delivery watches whether the leader's entries arrive. watch is for the goroutine of the watch;
// the rest is safe for concurrent use.
type delivery struct {
	host   *host
	leader *leadership
	roster *roster

	failures  atomic.Uint64 // appends that were lost although heartbeats arrived
	blocked   atomic.Bool   // this node leads, and its entries reach no majority
	abstainer atomic.Int64  // clock.Mono until which this node does not stand for election

	stay stay
}

// stay limits how often a node gives up the leadership.
type stay struct{ until, lasted time.Duration } // clock.Mono, and how long the last one was

// failed records that entries did not reach a peer within the time that TCP allows without
// progress, although heartbeats did.
func (d *delivery) failed(p *peer, term uint64) {
	p.reached(false, term, clock.Mono())
	d.failures.Add(1)
	d.host.limited.Log("undelivered "+p.id, slog.LevelWarn,
		"entries do not reach a node that answers heartbeats: the network seems to lose large packets (MTU)", "node", p.id)
}

// watch gives up the leadership if entries reach no majority of the voters although a majority
// answers, and the others are a majority without this node.
func (d *delivery) watch(now time.Duration) {
	term, leads := d.leader.electedIn()
	answering, reached := uint64(selfBit), uint64(selfBit)
	for _, p := range d.roster.others() {
		if !leads || !p.contact(d.host.cfg.Clock.Boot(), d.host.window()) {
			continue
		}
		answering |= p.bit
		if p.missing(term, now) < d.host.window() { // they are sent again over another connection
			reached |= p.bit
		}
	}
	q := d.roster.quorum.Load()
	blocked := leads && q.met(answering) && !q.met(reached)
	d.blocked.Store(blocked)
	if !blocked || !q.met(answering&^selfBit) || d.leader.gaveUp.Load() == term || !d.stay.over(now) {
		return
	}
	d.abstainer.Store(int64(now + abstainFor*d.host.cfg.ElectionTimeout))
	d.leader.gaveUp.Store(term)
	d.host.log.Warn("this node gives up the leadership: its entries reach no majority, although heartbeats do", "term", term)
}

// over reports whether this node may give up the leadership now. If so, the next stay begins.
func (s *stay) over(now time.Duration) bool {
	if now < s.until {
		return false
	}
	if now-s.until > longestStay {
		s.lasted = 0
	}
	s.lasted = min(max(4*s.lasted, firstStay), longestStay)
	s.until = now + s.lasted
	return true
}

// abstains reports whether this node does not stand for election.
func (d *delivery) abstains(now time.Duration) bool { return now < time.Duration(d.abstainer.Load()) }
