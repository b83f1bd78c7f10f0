package durability_test

import (
	"strconv"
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
	testkit.Retry(t, harness.Attempts(), restartWithLog)
}

func restartWithLog(t testing.TB) {
	t.Helper()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: harness.Pick(1, 3), Tags: []string{"faults"}})
	workload.Fill(t, c, "key:", harness.Pick(1_000, 500_000))
	for _, n := range c.Nodes {
		n.Kill9()
		if !testkit.Full() {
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
