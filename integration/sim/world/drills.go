//go:build linux

package world

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A drill subjects a healthy cluster of at least three nodes to a single failure, and checks the
// time limits that P8 sets for that failure.
type drill struct {
	name string
	run  func(c *cluster, master *server)
}

var drills = []drill{
	{"master crashes", func(c *cluster, m *server) {
		m.crash()
		c.timeFailover(m)
		m.release()
	}},
	{"master loses power", func(c *cluster, m *server) {
		m.losePower(0)
		c.timeFailover(m)
		m.release()
	}},
	{"master is paused", func(c *cluster, m *server) {
		m.pause()
		c.timeFailover(m)
		m.resume()
	}},
	{"master is partitioned", func(c *cluster, m *server) {
		defer cut(c.linksBetween(hostsOf(m), hostsOf(c.except(m)...)))()
		c.timeFailover(m)
	}},
	{"master's disk hangs", func(c *cluster, m *server) {
		m.disk.Hangs++
		c.mustWrite(5*time.Second, c.servers)
		m.disk.Hangs--
	}},
	{"master's large packets are dropped", largePacketDrill},
	{"master crashes while all disks are slow", slowElectionDrill},
	{"the only follower has a slow disk", slowFollowerDrill},
	{"quorum is lost", quorumDrill},
}

// runDrills runs a few drills while the workloads continue.
func (c *cluster) runDrills() {
	for range 2 {
		time.Sleep(rand.N(time.Second))
		d, m := drills[rand.N(len(drills))], c.master()
		if len(c.servers) < 3 || c.readOnly > 0 || m == nil {
			return
		}
		c.Count("drill: " + d.name)
		c.Event("DRILL", d.name)
		d.run(c, m)
		c.await("P8", "a healthy cluster after the drill", healthLimit, c.healthy)
		c.checkRediscovery()
	}
}

func (c *cluster) mustWrite(limit time.Duration, servers []*server) time.Duration {
	outage, ok := c.write(limit, servers)
	if !ok {
		c.Violation("P8", fmt.Sprintf("no write succeeded within %v", limit))
	}
	return outage
}

func (c *cluster) timeFailover(old *server) {
	c.result.Failovers = append(c.result.Failovers, c.mustWrite(failoverLimit, c.except(old)))
}

// largePacketDrill lets heartbeats through, but not the log entry of a large write.
func largePacketDrill(c *cluster, m *server) {
	links := c.links(hostsOf(m), hostsOf(c.except(m)...))
	for _, l := range links {
		l.MTUFaults++
	}
	_, _ = m.query("SET", "probe", string(make([]byte, 4096))) // cannot commit
	c.mustWrite(5*time.Second, c.servers)
	for _, l := range links {
		l.MTUFaults--
	}
}

// slowElectionDrill makes each sync exceed the recommended limit, a quarter of the election
// timeout. An election needs several syncs, but must still succeed.
func slowElectionDrill(c *cluster, m *server) {
	const delay = 90 * time.Millisecond
	for _, s := range c.servers {
		s.disk.Delay += delay
	}
	time.Sleep(2 * time.Second)
	m.crash()
	c.mustWrite(5*time.Second, c.except(m))
	for _, s := range c.servers {
		s.disk.Delay -= delay
	}
	m.release()
}

// slowFollowerDrill checks that slow syncs on a follower that the quorum needs cause no election.
func slowFollowerDrill(c *cluster, m *server) {
	const delay = 190 * time.Millisecond
	slow, down := c.except(m)[0], c.except(m)[len(c.servers)/2:]
	for _, s := range down {
		s.crash()
	}
	slow.disk.Delay += delay
	for range 5 {
		if _, err := m.query("SET", "probe", "1"); err != nil {
			c.Violation("P8", fmt.Sprintf("a slow disk on %s made a write fail: %v", slow.ID, err))
		}
	}
	slow.disk.Delay -= delay
	for _, s := range down {
		s.release()
	}
}

// quorumDrill checks that a master without a majority fails commands within a second, and that
// service resumes as soon as a bare majority is back.
func quorumDrill(c *cluster, m *server) {
	down := c.except(m)[len(c.servers)/2-1:]
	for _, s := range down {
		s.crash()
	}
	time.Sleep(c.plan.network * 2) // until their last acknowledgments have arrived
	start := clock.Mono()
	if _, err := m.query("SET", "probe", "1"); err == nil || clock.Mono()-start > time.Second {
		c.Violation("P8", fmt.Sprintf("without a majority, a write returned %v after %v", err, clock.Mono()-start))
	}
	time.Sleep(rand.N(3 * time.Second))
	down[0].release()
	c.mustWrite(recoveryLimit, c.servers)
	for _, s := range down[1:] {
		s.release()
	}
}
