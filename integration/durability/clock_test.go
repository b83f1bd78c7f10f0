package durability_test

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// shiftWall sets a node's wall clock ahead of the machine's clock.
func shiftWall(t testing.TB, n *testkit.Node, ahead time.Duration) {
	t.Helper()
	harness.InjectFaults(t, n, map[string]any{"wall_offset_ms": ahead.Milliseconds()})
}

// waitGauge waits until a metric differs from want by less than 1.
func waitGauge(t testing.TB, n *testkit.Node, name string, want float64) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, n.ID+" has "+name, func() error {
		got, err := harness.Metric(t, n, name)
		return errors.Join(err, testkit.Check(got > want-1 && got < want+1, "%s is %v, want %v", name, got, want))
	})
}

// P4: if the master's wall clock is an hour off, metrics and a warning report the skew, and cluster
// time stays with the other clocks.
func TestWrongWallClockIsReported(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	wrong := c.Nodes[c.WaitMaster(harness.Timeout)]
	other := harness.OtherNodes(c, wrong)[0]
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		shiftWall(t, wrong, off)
		waitGauge(t, wrong, "holdfast_clock_skew_seconds", off.Seconds())
		waitGauge(t, other, `holdfast_peer_clock_skew_seconds{peer="`+wrong.ID+`"}`, off.Seconds())
		waitGauge(t, other, "holdfast_clock_skew_seconds", 0)
	}
	testkit.Eventually(t, harness.Timeout, "the node warns about its clock", func() error {
		return testkit.Check(wrong.LogContains("wall clock differs from cluster time", wrong.ID), "log: %s", wrong.Tail(500))
	})
}

// P4: once a majority of wall clocks have agreed for a minute that cluster time is behind, cluster
// time steps forward to match them. The step is reported in a warning and a metric.
func TestAgreedStepIsFollowedAfterAMinute(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	i := c.WaitHealthy(harness.Timeout)
	for _, n := range c.Nodes[:2] {
		shiftWall(t, n, 10*time.Second)
	}
	testkit.Eventually(t, 3*time.Minute, "the master logs the step", func() error {
		return testkit.Check(c.Nodes[i].LogContains("stepping cluster time forward"), "not yet")
	})
	waitGauge(t, c.Nodes[2], "holdfast_clock_skew_seconds", -10)
	waitGauge(t, c.Nodes[0], "holdfast_clock_skew_seconds", 0)
	waitGauge(t, c.Nodes[i], "holdfast_clock_steps_total", 1)
}
