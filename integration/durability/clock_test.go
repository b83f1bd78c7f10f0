package durability_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// shiftWall sets a node's wall clock ahead of the machine's clock. The node need not be running.
func shiftWall(t testing.TB, n *testkit.Node, ahead time.Duration) {
	t.Helper()
	if err := os.MkdirAll(n.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(n.DataDir, "faults.json")
	plan := fmt.Sprintf(`{"wall_offset_ms":%d}`, ahead.Milliseconds())
	if err := os.WriteFile(file+".new", []byte(plan), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(file+".new", file); err != nil {
		t.Fatal(err)
	}
}

// waitGauge waits until a metric is within 1 of want.
func waitGauge(t testing.TB, n *testkit.Node, name string, want float64) {
	t.Helper()
	testkit.Eventually(t, 15*time.Second, n.ID+" has "+name, func() error {
		got, err := harness.Metric(t, n, name)
		return errors.Join(err, testkit.Check(got > want-1 && got < want+1, "%s is %v, want %v", name, got, want))
	})
}

// waitSkewWarning waits until n has logged a warning about the wall clock of the node with the
// given ID, which may be n itself.
func waitSkewWarning(t testing.TB, n *testkit.Node, id string) {
	t.Helper()
	testkit.Eventually(t, 15*time.Second, n.ID+" warns about the clock of "+id, func() error {
		text, err := os.ReadFile(n.LogFile())
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "wall clock differs from cluster time") && strings.Contains(line, id) {
				return nil
			}
		}
		return errors.New("no warning in the log")
	})
}

// checkClusterTime checks that TIME matches this machine's clock.
func checkClusterTime(t testing.TB, c *testkit.Cluster) {
	t.Helper()
	const tolerance = 250 * time.Millisecond
	m := harness.NewRetryClient(t, c)
	off, _ := timeError(func() (testkit.Reply, error) { return m.MustDo(t, "TIME"), nil })
	if off.Abs() > tolerance {
		t.Errorf("TIME is off by %v", off)
	}
}

// timeError sends a TIME query and returns the smallest clock error that is consistent with the
// reply. The server may have read its clock at any point between the request and the response.
func timeError(query func() (testkit.Reply, error)) (time.Duration, error) {
	before := time.Now()
	at, err := query()
	after := time.Now()
	if err != nil {
		return 0, err
	}
	seconds, _ := strconv.ParseInt(string(at.Elems[0].Text), 10, 64)
	micros, _ := strconv.ParseInt(string(at.Elems[1].Text), 10, 64)
	reported := time.Unix(seconds, micros*1000)
	return max(reported.Sub(after), min(reported.Sub(before), 0)), nil
}

// becomeMaster repeatedly kills and restarts the master until node i is elected.
func becomeMaster(t testing.TB, c *testkit.Cluster, i int) {
	t.Helper()
	for range 20 {
		now := c.WaitHealthy(harness.Timeout)
		if now == i {
			return
		}
		c.Nodes[now].Kill9()
		c.WaitMaster(harness.Timeout)
		c.Nodes[now].Start()
	}
	t.Fatalf("%s was never elected", c.Nodes[i].ID)
}

// watchExpiryDuring watches keys on the master while act runs. It returns once all keys should have
// expired, and it reports failures the same way as watchExpiry.
func watchExpiryDuring(strict, t testing.TB, c *testkit.Cluster, spans []watchedKey, act func()) {
	t.Helper()
	var stop atomic.Bool
	var wait sync.WaitGroup
	defer func() {
		stop.Store(true)
		wait.Wait()
	}()
	wait.Go(func() { watchExpiry(strict, t, &stop, reader{masterDialer(c), 250 * time.Millisecond}, spans) })
	act()
	for _, s := range spans {
		time.Sleep(s.latest + time.Second - testkit.Now())
	}
}

// P4: if the master's wall clock has been an hour off from the start, sessions still expire on
// time, including those written under the previous master and those with absolute expire times.
// Metrics and warnings report the skew.
func TestMasterWithAWrongWallClock(t *testing.T) {
	harness.Parallel(t)
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			harness.Parallel(t)
			testkit.Retry(t, harness.Attempts(), func(try testing.TB) { checkSkewedMaster(t, try, off) })
		})
	}
}

func checkSkewedMaster(strict, t testing.TB, off time.Duration) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	c := testkit.NewCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	shiftWall(t, c.Nodes[0], off)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitHealthy(harness.Timeout)
	checkClusterTime(t, c)
	spans := writeExpiringKeys(t, c, harness.Pick(50, 500), 6*time.Second, 14*time.Second)
	watchExpiryDuring(strict, t, c, spans, func() {
		becomeMaster(t, c, 0)
		checkClusterTime(t, c)
		waitGauge(t, c.Nodes[0], "holdfast_clock_skew_seconds", off.Seconds())
		waitGauge(t, c.Nodes[1], `holdfast_peer_clock_skew_seconds{peer="n1"}`, off.Seconds())
		waitGauge(t, c.Nodes[1], "holdfast_clock_skew_seconds", 0)
		waitSkewWarning(t, c.Nodes[0], "n1")
	})
	own := writeExpiringKeys(t, c, 40, time.Second, 3*time.Second)
	watchExpiryDuring(strict, t, c, own, func() {})
	waitGauge(t, c.Nodes[0], "holdfast_clock_steps_total", 0)
}

// P4: stepping each node's wall clock an hour forward and back, one node at a time, does not change
// when keys expire.
func TestWallClockStepsDoNotAffectExpiry(t *testing.T) {
	harness.Parallel(t)
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) { stepWallClocks(t, try) })
}

func stepWallClocks(strict, t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	hold := harness.Pick(time.Second, 10*time.Second)
	spans := writeExpiringKeys(t, c, 120, time.Second, 8*hold)
	watchExpiryDuring(strict, t, c, spans, func() {
		for _, n := range c.Nodes {
			for _, off := range []time.Duration{time.Hour, -time.Hour, 0} {
				shiftWall(t, n, off)
				time.Sleep(hold)
				checkClusterTime(t, c)
			}
		}
	})
	for _, n := range c.Nodes {
		waitSkewWarning(t, n, n.ID)
		waitGauge(t, n, "holdfast_clock_steps_total", 0)
		waitGauge(t, n, "holdfast_clock_agreement", 1)
	}
}

// P4: after all nodes restart, cluster time follows the median of their wall clocks, whichever node
// is master. A single clock that is an hour off has no effect.
func TestFullRestartFollowsMedianClock(t *testing.T) {
	harness.Parallel(t)
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) { restartAll(t, try) })
}

func restartAll(strict, t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		spans := writeExpiringKeys(t, c, harness.Pick(20, 200), 7*time.Second, 12*time.Second)
		for _, n := range c.Nodes {
			n.Kill9()
		}
		shiftWall(t, c.Nodes[0], off)
		time.Sleep(2 * time.Second)
		c.Nodes[0].Start()
		time.Sleep(400 * time.Millisecond) // make this node likely to start the first election
		for _, n := range c.Nodes[1:] {
			n.Start()
		}
		t.Logf("the master after the restart is %s", c.Nodes[c.WaitHealthy(harness.Timeout)].ID)
		checkClusterTime(t, c)
		watchExpiryDuring(strict, t, c, spans, func() {})
		shiftWall(t, c.Nodes[0], 0)
	}
}

// P4: once a majority of wall clocks have agreed for a minute that cluster time is behind, cluster
// time steps forward to match them. The step is reported in a warning and a metric.
func TestAgreedStepIsFollowedAfterAMinute(t *testing.T) {
	if !harness.Long() {
		t.Skip("takes more than a minute")
	}
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	i := c.WaitHealthy(harness.Timeout)
	for _, n := range c.Nodes[:2] {
		shiftWall(t, n, 10*time.Second)
	}
	time.Sleep(50 * time.Second)
	checkClusterTime(t, c)
	time.Sleep(15 * time.Second)
	waitGauge(t, c.Nodes[2], "holdfast_clock_skew_seconds", -10)
	waitGauge(t, c.Nodes[0], "holdfast_clock_skew_seconds", 0)
	waitGauge(t, c.Nodes[i], "holdfast_clock_steps_total", 1)
	text, err := os.ReadFile(c.Nodes[i].LogFile())
	if err != nil || !strings.Contains(string(text), "stepping cluster time forward") {
		t.Errorf("no warning in the log, %v", err)
	}
}
