//go:build linux

package operations_test

import (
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

// An idle node uses little memory.
func TestIdleClusterUsesLittleMemory(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	testkit.Pause(t.Context(), 4*time.Second)
	for _, n := range c.Nodes {
		if memory := residentBytes(t, n); memory > idleMemory {
			t.Errorf("%s uses %d bytes, want at most %d", n.ID, memory, idleMemory)
		}
	}
	c.WaitHealthy(harness.Timeout) // confirm that the nodes were idle rather than dead
}

// An idle node uses little CPU time.
func BenchmarkIdleCluster(b *testing.B) {
	c := testkit.StartCluster(b, testkit.ClusterOptions{})
	testkit.Pause(b.Context(), 4*time.Second) // let the background work of startup finish
	master, before := c.WaitHealthy(harness.Timeout), cpuTimes(b, c)
	for b.Loop() {
		testkit.Pause(b.Context(), 10*time.Second)
	}
	for i, after := range cpuTimes(b, c) {
		share, role := (after-before[i])/b.Elapsed().Seconds(), "replica"
		if i == master {
			role = "master"
		}
		b.ReportMetric(100*share, role+"-%CPU")
		b.ReportMetric(float64(residentBytes(b, c.Nodes[i]))/harness.MiB, role+"-MiB")
		if limit := cpuLimit(i == master); share > limit {
			b.Errorf("a %s uses %.1f%% of a core, want at most %.1f%%", role, 100*share, 100*limit)
		}
	}
	c.WaitHealthy(harness.Timeout)
}

func residentBytes(t testing.TB, n *testkit.Node) int64 {
	t.Helper()
	memory, err := testkit.ResidentBytes(n.Pid())
	if err != nil {
		t.Fatal(err)
	}
	return memory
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
