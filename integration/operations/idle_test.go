//go:build linux

package operations_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// idleMemory is the limit on the resident bytes of an idle node.
const idleMemory = 60 << 20

// cpuLimit returns the fraction of a core that an idle node may use. The cost of a wakeup depends
// on the machine, so the limits are about twice the usual figures: they detect a busy loop or
// frequent polling. The master wakes up more often than a replica.
func cpuLimit(isMaster bool) float64 {
	if isMaster {
		return 0.05
	}
	return 0.03
}

// An idle node uses little CPU time and memory. Several measurements are taken, and each node needs
// to pass only one.
func TestIdleClusterResourceUsage(t *testing.T) {
	const span = 4 * time.Second
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	cheap := make([]bool, len(c.Nodes))
	for turn := range 15 {
		master := c.WaitMaster(harness.Timeout)
		before := cpuTimes(t, c)
		start := testkit.Now()
		testkit.Pause(t.Context(), span)
		after, took := cpuTimes(t, c), (testkit.Now() - start).Seconds()
		if next := c.WaitMaster(harness.Timeout); next != master {
			t.Logf("interval %d: master changed", turn)
			continue
		}
		shares := make([]float64, len(c.Nodes))
		for i := range shares {
			shares[i] = (after[i] - before[i]) / took
			cheap[i] = cheap[i] || shares[i] <= cpuLimit(i == master)
		}
		t.Logf("interval %d, master %s: CPU usage %s", turn, c.Nodes[master].ID, percents(shares))
		if !slices.Contains(cheap, false) {
			break
		}
	}
	for i, n := range c.Nodes {
		if !cheap[i] {
			t.Errorf("%s always exceeded %.1f%% of a core (%.1f%% as master)", n.ID, 100*cpuLimit(false), 100*cpuLimit(true))
		}
		memory, err := testkit.ResidentBytes(n.Pid())
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s uses %d MiB", n.ID, memory>>20)
		if memory > idleMemory {
			t.Errorf("%s uses %d bytes, want at most %d", n.ID, memory, idleMemory)
		}
	}
	c.WaitHealthy(harness.Timeout) // confirm that the nodes were idle rather than dead
}

// cpuTimes returns each node's CPU time in seconds.
func cpuTimes(t testing.TB, c *testkit.Cluster) []float64 {
	t.Helper()
	list := make([]float64, len(c.Nodes))
	for i, n := range c.Nodes {
		var err error
		if list[i], err = testkit.CPUSeconds(n.Pid()); err != nil {
			t.Fatal(err)
		}
	}
	return list
}

func percents(shares []float64) string {
	text := ""
	for _, s := range shares {
		text += fmt.Sprintf("%.2f%% ", 100*s)
	}
	return text
}
