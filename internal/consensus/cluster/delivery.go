package cluster

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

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
	// If the network is just as bad for the next leader, stepping down helps only briefly, so the
	// interval between step-downs grows exponentially within these limits.
	minStepDownBackoff = 10 * time.Second
	maxStepDownBackoff = time.Hour
)

var (
	errUndelivered = errors.New("append not sent: stepping down because log entries are not reaching a quorum")
	errAbstains    = errors.New("this node has just stepped down")
)

// delivery detects when the leader's entries do not reach its peers. Only the Node.watch goroutine
// may call the watch method. The other methods are safe for concurrent use.
type delivery struct {
	host   *host
	leader *leadership
	roster *roster

	failures     atomic.Uint64 // number of appends lost even though heartbeats got through
	blocked      atomic.Bool   // this node leads, but its entries do not reach a quorum
	abstainUntil atomic.Int64  // this node does not campaign before this time (clock.Mono)

	backoff stepDownBackoff
}

type stepDownBackoff struct{ until, last time.Duration } // until is a clock.Mono time

// failed records that an append to p hit the TCP user timeout even though heartbeats got through.
func (d *delivery) failed(p *peer, term uint64) {
	p.recordDelivery(false, term, clock.Mono())
	d.failures.Add(1)
	d.host.limited.Log("undelivered "+p.id, slog.LevelWarn,
		"peer is receiving heartbeats but not log entries; the network may be dropping large packets (check the MTU)", "node", p.id)
}

// watch makes the leader step down if a quorum responds to it but does not receive its entries. It
// does so only if the other nodes can form a quorum on their own.
func (d *delivery) watch(now time.Duration) {
	term, leads := d.leader.electedTerm()
	responding, reached := uint64(selfBit), uint64(selfBit)
	for _, p := range d.roster.others() {
		if !leads || !p.inContact(d.host.cfg.Clock.Boot(), d.host.contactWindow()) {
			continue
		}
		responding |= p.bit
		// Allow time for a retry on a new connection.
		if p.undeliveredFor(term, now) < d.host.contactWindow() {
			reached |= p.bit
		}
	}
	q := d.roster.quorum.Load()
	blocked := leads && q.met(responding) && !q.met(reached)
	d.blocked.Store(blocked)
	if !blocked || !q.met(responding&^selfBit) || d.leader.steppedDown.Load() == term || !d.backoff.allow(now) {
		return
	}
	d.abstainUntil.Store(int64(now + abstainTimeouts*d.host.cfg.ElectionTimeout))
	d.leader.steppedDown.Store(term)
	d.host.log.Warn("stepping down: heartbeats are reaching a quorum, but log entries are not", "term", term)
}

// allow reports whether this node may step down now, and if so starts the next backoff period.
func (s *stepDownBackoff) allow(now time.Duration) bool {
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

func (d *delivery) abstains(now time.Duration) bool {
	return now < time.Duration(d.abstainUntil.Load())
}
