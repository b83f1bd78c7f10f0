package transport

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A network can deliver small packets and drop large ones, for example in a tunnel with a small MTU
// and blocked ICMP. Heartbeats, probes and pings then arrive, but entries do not. If the leader's
// entries do not reach a quorum, it steps down as it would with a hung disk, and the other nodes
// elect a leader without the undelivered entries.

const (
	// abstainTimeouts is how many election timeouts a leader waits after stepping down before it
	// campaigns again. Without the wait it would be reelected, because it has the longest log.
	abstainTimeouts = 16
	// If the problem is just as bad for the next leader, stepping down helps only briefly, so the
	// interval between step-downs grows exponentially within these limits.
	minStepDownBackoff = 10 * time.Second
	maxStepDownBackoff = time.Hour
)

var (
	errUndelivered = errors.New("append not sent: stepping down because log entries are not reaching a quorum")
	errAbstains    = errors.New("this node has just stepped down")
)

// Delivery detects when the leader's entries do not reach its peers. Calls of Watch must not
// overlap. The other methods are safe for concurrent use.
type Delivery struct {
	host   *host.Host
	roster *roster.Roster

	failures     atomic.Uint64
	blocked      atomic.Bool
	abstainUntil atomic.Int64 // this node does not campaign before this time (clock.Mono)

	backoff StepDownBackoff
}

// NewDelivery returns a Delivery for the peers in r.
func NewDelivery(h *host.Host, r *roster.Roster) *Delivery { return &Delivery{host: h, roster: r} }

// Failures returns the number of appends that were lost even though heartbeats got through.
func (d *Delivery) Failures() uint64 { return d.failures.Load() }

// Blocked reports whether this node leads, but its entries do not reach a quorum.
func (d *Delivery) Blocked() bool { return d.blocked.Load() }

// StepDownBackoff spaces out the attempts to give up leadership over a problem that the next leader
// may have too. The zero value is ready to use. It is not safe for concurrent use.
type StepDownBackoff struct{ until, last time.Duration } // until is a clock.Mono time

// failed records that an append to p hit the TCP user timeout even though heartbeats got through.
func (d *Delivery) failed(p *roster.Peer, term uint64) {
	followerOf(p).recordDelivery(false, term, clock.Mono())
	d.failures.Add(1)
	d.host.Limited.Log("undelivered "+p.ID, slog.LevelWarn,
		"peer is receiving heartbeats but not log entries; the network may be dropping large packets (check the MTU)", "node", p.ID)
}

// Watch makes the leader step down if a quorum responds to it but does not receive its entries. It
// does so only if the other nodes can form a quorum on their own.
func (d *Delivery) Watch(now time.Duration) {
	term, leads := d.host.ElectedTerm()
	responding, reached := uint64(roster.SelfBit), uint64(roster.SelfBit)
	for _, p := range d.roster.Others() {
		if !leads || !p.InContact() {
			continue
		}
		responding |= p.Bit
		// Allow time for a retry on a new connection.
		if followerOf(p).undeliveredFor(term, now) < d.host.ContactWindow() {
			reached |= p.Bit
		}
	}
	q := d.roster.Quorum()
	blocked := leads && q.Met(responding) && !q.Met(reached)
	d.blocked.Store(blocked)
	if !blocked || !q.Met(responding&^roster.SelfBit) || d.host.SteppedDown(term) || !d.backoff.Allow(now) {
		return
	}
	d.abstainUntil.Store(int64(now + abstainTimeouts*d.host.ElectionTimeout))
	d.host.StepDown(term)
	d.host.Log.Warn("stepping down: heartbeats are reaching a quorum, but log entries are not", "term", term)
}

// Allow reports whether this node may step down now, and if so starts the next backoff period.
func (s *StepDownBackoff) Allow(now time.Duration) bool {
	if now < s.until {
		return false
	}
	if now-s.until > maxStepDownBackoff {
		s.last = 0
	}
	s.last = min(max(4*s.last, minStepDownBackoff), maxStepDownBackoff)
	s.until = now + s.last
	return true
}

func (d *Delivery) abstains(now time.Duration) bool {
	return now < time.Duration(d.abstainUntil.Load())
}
