package durability_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P6: when a bit flips in the memory of a master or replica, the node logs an error and exits with
// a nonzero code at the next checkpoint. The other nodes keep serving. After a restart, the node's
// state matches the log again.
func TestFlippedBitStopsTheNode(t *testing.T) {
	t.Parallel()
	const every = 50
	c := testkit.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}, Args: []string{"--digest-every", fmt.Sprint(every)}})
	m := harness.NewRetryClient(t, c)
	for _, role := range []string{"replica", "master"} {
		t.Run(role, func(t *testing.T) {
			odd := c.WaitHealthy(harness.Timeout)
			if role == "replica" {
				odd = (odd + 1) % len(c.Nodes)
			}
			n := c.Nodes[odd]
			m.MustDo(t, "SET", "precious", "value")
			testkit.Eventually(t, harness.Timeout, "the value is replicated", func() error {
				got, err := harness.ReadLocal(n, "GET", "precious")
				return errors.Join(err, testkit.Check(string(got.Text) == "value", "%s has %v", n.ID, got))
			})
			flipped := n.LogLines("faults", "flipped=true")
			harness.InjectFaults(t, n, map[string]any{"flip": map[string]any{"db": 0, "key": "precious"}})
			testkit.Eventually(t, harness.Timeout, "the bit is flipped", func() error {
				return testkit.Check(n.LogLines("faults", "flipped=true") > flipped, "not yet")
			})
			for i := range 2 * every { // enough writes to pass a checkpoint
				m.MustDo(t, "SET", fmt.Sprint("k", i), "v")
			}
			writeUntil(t, m, "the corrupt node exits", func() error { return testkit.Check(!n.Running(), "still running") })
			if code := n.WaitExit(harness.Timeout); code == 0 {
				t.Error("corrupt node exited with code 0")
			}
			if !n.LogContains("level=ERROR", "this node's state is corrupt", "at log index") {
				t.Errorf("node did not log why it exited:\n%s", n.Tail(2000))
			}
			if err := os.Remove(filepath.Join(n.DataDir, "faults.json")); err != nil {
				t.Fatal(err)
			}
			for i := range 2 * every {
				m.MustDo(t, "SET", fmt.Sprint("k", i), "w")
			}
			n.Start()
			c.WaitHealthy(harness.Timeout)
			harness.WaitLocalValue(t, n, "precious", "value")
			waitDigestsAgree(t, c, every)
		})
	}
}

// writeUntil writes slowly until cond returns nil. A node skips a checkpoint while it is busy with
// the previous one, so it may take further checkpoints before all nodes have one in common.
func writeUntil(t testing.TB, m harness.Doer, what string, cond func() error) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, what, func() error {
		err := cond()
		if err != nil {
			m.MustDo(t, "SET", "padding", "v")
		}
		return err
	})
}

// waitDigestsAgree writes enough entries to pass a checkpoint and waits until all nodes agree on
// the checkpoint's digest.
func waitDigestsAgree(t testing.TB, c *testkit.Cluster, every int) {
	t.Helper()
	m := harness.NewRetryClient(t, c)
	for i := range 2 * every {
		m.MustDo(t, "SET", fmt.Sprint("k", i), "z")
	}
	writeUntil(t, m, "all nodes agree", func() error {
		var errs []error
		for _, n := range c.Nodes {
			r, err := harness.Query(n, "RAFT", "DIGEST")
			if err == nil && len(r.Elems) == 8 {
				verdict, nodes := string(r.Elems[3].Text), len(r.Elems[7].Elems)
				err = testkit.Check(verdict == "agree" && nodes == len(c.Nodes), "%s: %s of %d nodes", n.ID, verdict, nodes)
			}
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})
}
