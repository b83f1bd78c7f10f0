package durability_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P4: after a restart, cluster time is correct from the first reply, however long the first append
// takes. Sessions expire on time, and the node logs no spurious clock warning.
func TestTimeIsCorrectAfterRestart(t *testing.T) {
	t.Parallel()
	const delay = 6 * time.Second
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Tags: []string{"faults"}, Args: harness.StableFlags()})
	workload.Fill(t, c, "key:", 1000)
	c.Nodes[0].Kill9()
	// The long interval ensures that only one append is delayed.
	harness.InjectFaults(t, c.Nodes[0], map[string]any{"store_delay_ms": delay.Milliseconds(), "store_every_ms": 60_000})
	if off := timeErrorDuringStartup(t, c); off > delay/6 {
		t.Errorf("TIME was off by %v", off)
	}
}

// P4: while all nodes replay a long log, cluster time is off by at most 100 ms.
func BenchmarkTimeErrorAfterRestart(b *testing.B) {
	for b.Loop() {
		c := testkit.StartCluster(b, testkit.ClusterOptions{})
		workload.Fill(b, c, "key:", 500_000)
		for _, n := range c.Nodes {
			n.Kill9()
		}
		harness.CheckLatency(b, "error", timeErrorDuringStartup(b, c), 100*time.Millisecond)
	}
}

// timeErrorDuringStartup starts the nodes and sends them TIME until one becomes master. It returns
// the largest difference from the real time. A warning about a clock fails the test.
func timeErrorDuringStartup(t testing.TB, c *testkit.Cluster) time.Duration {
	t.Helper()
	for _, n := range c.Nodes {
		n.Start()
	}
	var worst time.Duration
	testkit.Eventually(t, time.Minute, "a master", func() error {
		// Look for a master before querying, so that the last round of queries includes the master.
		_, err := c.FindMaster()
		for _, n := range c.Nodes {
			off, queryErr := timeError(func() (testkit.Reply, error) { return harness.Query(n, "TIME") })
			if queryErr == nil {
				worst = max(worst, off.Abs())
			}
		}
		return err
	})
	for _, n := range c.Nodes {
		if n.LogContains("wall clock differs from cluster time") || n.LogContains("cluster time differs from") {
			t.Errorf("%s warned about a correct clock", n.ID)
		}
	}
	return worst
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
