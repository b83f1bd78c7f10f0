package durability_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P4: after a restart of all nodes cluster time is right from the first reply on, however long the
// replay of the log and the first append took. Sessions expire on time, and no node warns of a
// right clock. The short form uses a slow disk instead of a long log.
func TestTimeIsRightAfterARestart(t *testing.T) {
	// TestRestartAndCatchUpWithManyKeys restarts three nodes in the short form.
	for _, size := range harness.Pick([]int{1}, []int{1, 3}) {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			testkit.Tries(t, harness.Attempts(), func(t testing.TB) { restartWithLog(t, size) })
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
			harness.InjectFaults(t, n, map[string]any{"store_delay_ms": 1500, "store_every_ms": 60_000}) // one append
		}
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	wantTimeAtOnce(t, c, harness.Pick(250*time.Millisecond, 100*time.Millisecond))
	for _, n := range c.Nodes {
		if n.LogContains("far from cluster time") || n.LogContains("cluster time is off") {
			t.Errorf("%s calls a right clock wrong", n.ID)
		}
	}
}

// wantTimeAtOnce sends TIME to nodes that were just started until one of them is master. Each reply
// must be right.
func wantTimeAtOnce(t testing.TB, c *testkit.Cluster, most time.Duration) {
	t.Helper()
	began := testkit.Now()
	var worst time.Duration
	testkit.Eventually(t, time.Minute, "a master", func() error {
		_, err := c.FindMaster() // before the questions: the last answers are a master's as well
		for _, n := range c.Nodes {
			off, unanswered := timeOff(func() (testkit.Reply, error) { return harness.Query(n, "TIME") })
			if unanswered == nil && off.Abs() > worst.Abs() {
				worst = off
			}
		}
		return err
	})
	t.Logf("a master after %v; until then TIME was %v from the right time at worst", testkit.Now()-began, worst)
	if worst.Abs() > most {
		t.Errorf("TIME was %v from the right time", worst)
	}
}
