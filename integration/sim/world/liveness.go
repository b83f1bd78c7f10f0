//go:build linux

package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Time limits, from P8 in docs/consistency.md unless noted otherwise.
const (
	failoverLimit = 2 * time.Second
	// recoveryLimit applies when all faults have ended. It allows for restarts, and for the
	// retransmission of packets that a partition dropped.
	recoveryLimit = 5 * time.Second
	// healthLimit is how long the nodes may then take to catch up and to report as healthy. A slow
	// disk or a stepped clock is reported for about a minute.
	healthLimit = 3 * time.Minute
	// detectionLimit is how long status may overlook a failure.
	detectionLimit = 5 * time.Second
)

// write returns how long it took until some node acknowledged a write, or false if none did within
// limit. It starts a new attempt on every node at short intervals, so that an unresponsive node
// does not delay the result.
func (c *cluster) write(limit time.Duration, servers []*server) (time.Duration, bool) {
	interval := limit / 40
	start, done := clock.Mono(), make(chan struct{}, 1)
	for clock.Mono()-start <= limit {
		for _, s := range servers {
			go func() {
				if _, err := s.query("SET", "probe", "1"); err == nil && len(done) == 0 {
					done <- struct{}{}
				}
			}()
		}
		select {
		case <-done:
			return clock.Mono() - start, true
		case <-time.After(interval):
		}
	}
	return limit, false
}

// startMonitoring starts periodic checks of the cluster time and the reported status, and the
// clients that no fault may strand.
func (c *cluster) startMonitoring() {
	c.rediscovery.Writable = func() bool { return c.readOnly == 0 }
	c.stopMonitoring = c.newClientHost().Start(func() {
		go c.rediscovery.Run(context.Background(), verify.NewEnv("rediscovery", c.target, c, time.Second, rand.Uint64()))

		for {
			time.Sleep(rand.N(10 * time.Second))
			c.checkTime()
			go c.checkStatus(c.servers[rand.N(len(c.servers))])
		}
	}).Kill
}

// checkTime checks that the master's cluster time is accurate (P4).
func (c *cluster) checkTime() {
	const limit = 250 * time.Millisecond
	m := c.master()
	if m == nil || c.plan.wrongClocks {
		return
	}
	if st := m.life.node.State(); st.Writable && time.Since(time.UnixMilli(st.Time)).Abs() > limit {
		c.Violation("P4", fmt.Sprintf("cluster time on %s is off by %v", m.ID, time.Until(time.UnixMilli(st.Time))))
	}
}

// checkStatus asks a node for its status twice, detectionLimit apart. If both say healthy, every
// member must have been running and replicating in between, and the cluster must accept writes.
func (c *cluster) checkStatus(s *server) {
	var applied uint64
	if m := c.master(); m != nil {
		applied = m.life.node.State().Applied
	}
	if _, ok := s.reportsHealthy(); !ok {
		return
	}
	start, readOnly, writable := clock.Mono(), c.readOnly > 0, false
	if !readOnly {
		_, writable = c.write(detectionLimit, c.servers)
	}
	time.Sleep(start + detectionLimit - clock.Mono())
	asked := clock.Mono()
	st, ok := s.reportsHealthy()
	if !ok {
		return
	}
	for _, m := range c.servers {
		switch i := slices.IndexFunc(st.Nodes, func(n status.Node) bool { return n.ID == m.ID }); {
		case i < 0:
		case m.silent() && m.silentSince < start:
			c.Violation("status", fmt.Sprintf("%s reports %q, but %s has been down or paused since %v", s.ID, st.Verdict.Advice, m.ID, m.silentSince))
		case st.Nodes[i].Applied < applied:
			c.Violation("status", fmt.Sprintf("%s reports %q, but %s lacks index %d, which was applied before %v", s.ID, st.Verdict.Advice, m.ID, applied, start))
		}
	}
	// A late reply may describe the gap between two outages.
	if writable || readOnly || c.readOnly > 0 || clock.Mono()-asked > time.Second {
		return
	}
	if _, writable = c.write(failoverLimit, c.servers); !writable && c.readOnly == 0 {
		c.Violation("status", fmt.Sprintf("%s reported %q in the middle of a write outage that began before %v", s.ID, st.Verdict.Advice, start))
	}
}

func (s *server) reportsHealthy() (*status.Cluster, bool) {
	st, err := s.status()
	if err != nil || st.Verdict.Level != status.Healthy {
		s.cluster.Count("check: status was not healthy")
		return nil, false
	}
	s.cluster.Count("check: status was healthy")
	return st, true
}

// checkRecovery runs when all faults have ended.
func (c *cluster) checkRecovery() {
	if c.readOnly == 0 {
		if _, ok := c.write(recoveryLimit, c.servers); !ok {
			c.Violation("P8", fmt.Sprintf("no write succeeded within %v after the faults ended", recoveryLimit))
		}
	}
	if c.plan.wrongClocks {
		c.await("P8", "the cluster time", time.Minute, c.adoptClusterTime)
	}
	c.await("P8", "a healthy cluster after the faults ended", healthLimit, c.healthy)
	c.checkRediscovery()
}

// checkRediscovery checks that a healthy cluster serves the clients that lived through its faults.
func (c *cluster) checkRediscovery() {
	if c.readOnly > 0 {
		return
	}

	since := clock.Mono()
	c.await("P8", "long-lived clients to be served", verify.StrandedAfter, func() error { return c.rediscovery.ServedSince(since) })
	c.Count("check: long-lived clients were served again")
}

// adoptClusterTime sets the wall clocks to cluster time, which may have followed wrong clocks and
// would take hours to converge to the true time.
func (c *cluster) adoptClusterTime() error {
	m := c.master()
	if m == nil {
		return errNoMaster
	}
	now := m.life.node.State().Time
	if now == 0 {
		return errors.New(m.ID + " does not know the cluster time")
	}
	for _, s := range c.servers {
		s.host.Clock.SetWall(time.UnixMilli(now))
	}
	return nil
}

func (c *cluster) checkDigests() {
	verify.CompareDigests(verify.NewEnv("digest", c.target, c, c.plan.think, 0))
}
