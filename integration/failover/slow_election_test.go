//go:build linux

package failover_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// slowSyncCluster starts a cluster and adds delay to every fdatasync and log append on the nodes
// for which slow returns true. Appends need the fault hook because they sync through io_submit.
func slowSyncCluster(t *testing.T, delay time.Duration, slow func(i int) bool) *testkit.Cluster {
	t.Helper()
	testkit.Need(t, "strace")
	wrapper := filepath.Join(t.TempDir(), "slow")
	harness.WriteExecutable(t, wrapper, fmt.Appendf(nil, "#!/bin/sh\nexec strace -D -f --seccomp-bpf -o /dev/null "+
		"-e trace=fdatasync -e inject=fdatasync:delay_exit=%d '%s' \"$@\"\n",
		delay.Microseconds(), testkit.Binary(t, "faults")))
	c := testkit.NewCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	for i, n := range c.Nodes {
		if slow(i) {
			n.SetPath(wrapper)
			if err := os.MkdirAll(n.DataDir, 0o700); err != nil {
				t.Fatal(err)
			}
			harness.InjectFaults(t, n, map[string]any{"store_delay_ms": delay.Milliseconds()})
		}
		n.Start()
	}
	return c
}

func allNodes(int) bool { return true }

// slowDiskTimeout is how long an election may take with very slow disks on a busy machine.
const slowDiskTimeout = 3 * harness.Timeout

// failoverTime kills a node and returns how long it takes until another one acknowledges a write.
func failoverTime(t *testing.T, c *testkit.Cluster, toKill *testkit.Node) time.Duration {
	t.Helper()
	toKill.Kill9()
	start := testkit.Now()
	testkit.Eventually(t, slowDiskTimeout, "a write succeeds", func() (err error) {
		for _, i := range c.Alive() {
			if _, err = harness.Query(c.Nodes[i], "SET", "k", "v"); err == nil {
				break
			}
		}
		return err
	})
	return testkit.Now() - start
}

// P8: a master is elected even if a sync takes twice the election timeout. The log and RAFT STATUS
// report the slow disks.
func TestMasterIsElectedWithVerySlowSyncs(t *testing.T) {
	t.Parallel()
	c := slowSyncCluster(t, 500*time.Millisecond, allNodes)
	old := c.Nodes[c.WaitHealthy(slowDiskTimeout)]
	t.Logf("failover took %v", failoverTime(t, c, old))
	old.Start()
	n := c.Nodes[c.WaitHealthy(slowDiskTimeout)]
	if !n.LogContains("slow disk is delaying elections", n.DataDir) {
		t.Error("log does not report the slow disk")
	}
	testkit.Eventually(t, harness.Timeout, "RAFT STATUS reports the slow disk", func() error {
		r, err := harness.Query(n, "RAFT", "STATUS", "JSON")
		return testkit.Check(err == nil && strings.Contains(string(r.Text), "Slow disk: ") &&
			strings.Contains(string(r.Text), " ms on "+n.ID), "%s, %v", r, err)
	})
}

// P8: a candidate with a fast disk does not keep interrupting the only other voter, whose disk is
// slow.
func TestMasterIsElectedWithOneFastDisk(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	c := slowSyncCluster(t, 500*time.Millisecond, func(i int) bool { return i > 0 })
	c.WaitHealthy(slowDiskTimeout)
	c.Nodes[0].Kill9() // the restart discards its disk latency measurements
	c.Nodes[1].Kill9()
	c.Nodes[0].Start()
	c.Nodes[1].Start()
	t.Logf("election took %v", failoverTime(t, c, c.Nodes[2]))
}
