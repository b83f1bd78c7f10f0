package durability_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P4: after all nodes restart, cluster time is correct from the first reply, however long the log
// replay and the first append take. Sessions expire on time, and no node logs a spurious clock
// warning. Short runs use a slow disk instead of a long log.
func TestTimeIsCorrectAfterRestart(t *testing.T) {
	// In short runs, TestRestartAndCatchUpWithManyKeys covers the three-node case.
	for _, size := range harness.Pick([]int{1}, []int{1, 3}) {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			testkit.Retry(t, harness.Attempts(), func(t testing.TB) { restartWithLog(t, size) })
		})
	}
}

func restartWithLog(t testing.TB, size int) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Size: size, Tags: []string{"faults"}})
	workload.Fill(t, c, "key:", harness.Pick(1_000, 1_000_000))
	for _, n := range c.Nodes {
		n.Kill9()
		if !harness.Long() {
			// The long interval ensures that only one append is delayed.
			harness.InjectFaults(t, n, map[string]any{"store_delay_ms": 1500, "store_every_ms": 60_000})
		}
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	checkTimeDuringStartup(t, c, harness.Pick(250*time.Millisecond, 100*time.Millisecond))
	for _, n := range c.Nodes {
		if n.LogContains("wall clock differs from cluster time") || n.LogContains("cluster time differs from") {
			t.Errorf("%s warned about a correct clock", n.ID)
		}
	}
}

// checkTimeDuringStartup sends TIME to freshly started nodes until one becomes master. Every reply
// must be within tolerance of the real time.
func checkTimeDuringStartup(t testing.TB, c *testkit.Cluster, tolerance time.Duration) {
	t.Helper()
	start := testkit.Now()
	var worst time.Duration
	testkit.Eventually(t, time.Minute, "a master", func() error {
		// Look for a master before querying, so that the last round of queries includes the master.
		_, err := c.FindMaster()
		for _, n := range c.Nodes {
			off, queryErr := timeError(func() (testkit.Reply, error) { return harness.Query(n, "TIME") })
			if queryErr == nil && off.Abs() > worst.Abs() {
				worst = off
			}
		}
		return err
	})
	t.Logf("master elected after %v; worst TIME error until then: %v", testkit.Now()-start, worst)
	if worst.Abs() > tolerance {
		t.Errorf("TIME was off by %v", worst)
	}
}
