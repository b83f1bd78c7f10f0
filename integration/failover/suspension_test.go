package failover_test

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P2: a master that is replaced while it is suspended serves no stale data after it resumes, even
// to reads that were already waiting in its sockets.
func TestSuspendedMasterServesNoStaleReads(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"quorum", "lease"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := harness.StartStableCluster(t, testkit.ClusterOptions{Args: []string{"--read-mode", mode}})
			if mode == "lease" {
				waitLease(t, c, "on")
			}
			checkSuspendedMaster(t, c)
		})
	}
}

func checkSuspendedMaster(t testing.TB, c *testkit.Cluster) {
	t.Helper()
	old := c.WaitMaster(harness.Timeout)
	node := c.Nodes[old]
	var readers []*testkit.Client
	for range 20 {
		r := testkit.MustDial(t, node.Addr())
		r.MustDo(t, "SET", "key", "old")
		r.MustDo(t, "GET", "key")
		readers = append(readers, r)
	}
	node.Stop()
	harness.WaitNewMaster(t, c, old)
	harness.DoOnMaster(t, &testkit.Cluster{Nodes: harness.OtherNodes(c, node)}, "SET", "key", "new")
	for _, r := range readers {
		if err := r.Send("GET", "key"); err != nil {
			t.Fatal(err)
		}
	}
	node.Cont()
	for i, r := range readers {
		readUntilClosed(t, i, r)
	}
	c.WaitHealthy(harness.Timeout)
}

// readUntilClosed reads the key until the server returns an error or closes the connection. A stale
// value fails the test.
func readUntilClosed(t testing.TB, i int, r *testkit.Client) {
	t.Helper()
	const maxReads = 1000
	for n := range maxReads {
		reply, err := r.ReadWithin(2 * time.Second)
		if err != nil || reply.Err() != nil {
			return
		}
		if string(reply.Text) != "new" {
			t.Errorf("connection %d, read %d after SIGCONT: got %v, want \"new\"", i, n, reply)
			return
		}
		if r.Send("GET", "key") != nil {
			return
		}
	}
}
