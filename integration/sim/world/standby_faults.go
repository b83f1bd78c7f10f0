//go:build linux

package world

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/sim/kernel"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/primacy"
)

const (
	// lagLimit is how long status may call a pair healthy after replication has stopped.
	lagLimit = 30 * time.Second
	// fencingLimit is how long both clusters may accept writes although they can communicate.
	fencingLimit = 10 * time.Second
)

// procedure wraps an operator procedure, such as a promotion, as a fault.
func procedure(name string, steps func(f *injection, p *pair)) *fault {
	return &fault{name: name, inject: func(f *injection) { f.pair.operate(func() { steps(f, f.pair) }) }}
}

var plannedPromotion = procedure("planned promotion", func(f *injection, p *pair) {
	f.begin("%s", p.standby.name)
	if f.rand.IntN(2) == 0 {
		defer p.interrupt(f)()
	}
	if err := p.promote(p.standby); err != nil {
		f.Count("path: promotion refused or interrupted")
	}
	f.hold()
})

var stoppedReplication = procedure("replication stopped", func(f *injection, p *pair) {
	f.begin("%s", p.standby.name)
	_ = p.standby.admin("STANDBY", "STOP") // there may be no master
	f.hold()
})

var forcedPromotion = procedure("forced promotion", func(f *injection, p *pair) {
	lost, survivor := p.primary, p.standby
	if f.rand.IntN(4) == 0 && p.promote(survivor) == nil {
		lost, survivor = survivor, lost // the survivor is the old primary, which is still fenced
		time.Sleep(f.duration / 2)
	}
	restore := p.lose(f, lost)
	time.Sleep(between(f.rand, 0, 3*time.Second))
	for range 3 {
		if p.forcePromote(survivor) == nil {
			break
		}
		time.Sleep(time.Second)
	}
	f.hold()
	restore()
	p.checkFencing()
})

var wanPartition = &fault{name: "WAN partition", inject: func(f *injection) {
	p := f.pair
	f.begin("for at least %v", f.duration)
	defer p.cutWAN()()
	if f.rand.IntN(3) > 0 {
		f.hold()
		return
	}
	created := p.primary.created + p.standby.created // nodes that are added later are not cut off
	time.Sleep(lagLimit)
	go func() { _ = f.admin("RAFT", "TRANSFER") }() // a new master knows nothing about the link
	for end := clock.Mono() + f.duration; clock.Mono() < end && created == p.primary.created+p.standby.created; {
		pick(f.rand, pick(f.rand, f.clusters...).servers...).checkUnhealthy()
		time.Sleep(between(f.rand, 0, 500*time.Millisecond))
	}
	f.Event("FAULT", f.name+" ends")
}}

var wanDelay = &fault{name: "WAN delay", inject: func(f *injection) {
	delay := between(f.rand, 0, pick(f.rand, 150*time.Millisecond, time.Second))
	f.begin("by %v", delay)
	var delays []*time.Duration
	for _, l := range f.pair.wan() {
		delays = append(delays, &l.Delay)
	}
	f.pair.wanFaults++
	adjust(f, delay, delays...)
	f.pair.wanFaults--
}}

// wan returns the links between the clusters' current servers.
func (p *pair) wan() []*kernel.Link {
	return p.linksBetween(hostsOf(p.primary.servers...), hostsOf(p.standby.servers...))
}

func (p *pair) cutWAN() (heal func()) {
	uncut := cut(p.wan())
	p.wanFaults++
	return func() { uncut(); p.wanFaults-- }
}

// checkUnhealthy checks the status of a node whose cluster has long been cut off from its peer.
func (s *server) checkUnhealthy() {
	st, err := s.status()
	if err != nil {
		return
	}
	s.cluster.Count("check: status during a long WAN partition")
	if st.Verdict.Level == status.Healthy {
		s.cluster.Violation("status", fmt.Sprintf("%s reports %q, but the clusters have been partitioned for over %v", s.ID, st.Verdict.Advice, lagLimit))
	}
}

// promote attempts a planned promotion, under enough load that writes are in flight.
func (p *pair) promote(c *cluster) error {
	p.ledger.hurry()
	return c.admin("STANDBY", "PROMOTE")
}

// interrupt causes a failure as soon as the standby is promoting, a phase that is usually too short
// for independent faults to hit.
func (p *pair) interrupt(f *injection) (undo func()) {
	c, victims := p.standby, pick(f.rand, p.clusters...)
	cause, delay := pick(f.rand, "crash", "pause", "WAN partition"), between(f.rand, 0, pick(f.rand, 10*time.Millisecond, 300*time.Millisecond))
	result := make(chan func(), 1)
	go func() {
		undo := func() {}
		defer func() { result <- undo }()
		for end := clock.Mono() + time.Second; !c.standbyStatus().in(primacy.Promoting); time.Sleep(2 * time.Millisecond) {
			if clock.Mono() > end {
				return
			}
		}
		time.Sleep(delay)
		switch m := victims.master(); {
		case m == nil || cause == "WAN partition":
			cause, undo = "WAN partition", p.cutWAN()
		case cause == "crash":
			m.crash()
			undo = m.release
		default:
			m.pause()
			undo = m.resume
		}
		f.Count("fault: " + cause + " during a promotion")
		f.Event("FAULT", cause+" during the promotion, in "+victims.name)
	}()
	return func() { (<-result)() }
}

// lose makes a cluster unavailable to its peer.
func (p *pair) lose(f *injection, c *cluster) (restore func()) {
	cause := pick(f.rand, "lost power", "was cut off", "was cut off", "was cut off and fenced")
	f.begin("%s %s", c.name, cause)
	f.Count("fault: primary " + cause)
	if servers := c.servers; cause == "lost power" {
		for _, s := range servers {
			f.losePower(s)
		}
		return func() {
			for _, s := range servers {
				s.release()
			}
		}
	}
	heal := p.cutWAN()
	if cause == "was cut off and fenced" {
		time.Sleep(between(f.rand, 0, time.Second))
		_ = c.admin("STANDBY", "FENCE") // there may be no master
	}
	return heal
}

// forcePromote does what "holdfast standby promote" does if the operator confirms the prompt.
func (p *pair) forcePromote(c *cluster) error {
	err := c.admin("STANDBY", "PROMOTE")
	if err == nil || !strings.HasPrefix(err.Error(), "NOSOURCE ") {
		return err
	}
	prompt := c.standbyStatus()["complete-until"]
	since, err := time.Parse(time.RFC3339, prompt)
	if err != nil {
		return err
	}
	p.ledger.acceptLoss(p.peerOf(c), since)
	if err = c.admin("STANDBY", "PROMOTE", "SINCE", prompt); err == nil {
		p.Count("path: promoted with possible loss")
	}
	return err
}

// checkFencing waits until one of the clusters stops accepting writes. That must happen soon,
// unless a fault keeps them from communicating.
func (p *pair) checkFencing() {
	start := clock.Mono()
	for p.wanFaults == 0 && p.ledger.accepts(p.primary) && p.ledger.accepts(p.standby) {
		if clock.Mono()-start > fencingLimit {
			p.Violation("standby", fmt.Sprintf("both clusters still accept writes %v after they were reconnected", fencingLimit))
		}
		time.Sleep(100 * time.Millisecond)
	}
}
