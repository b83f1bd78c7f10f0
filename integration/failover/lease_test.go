package failover_test

import (
	"errors"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// leaseStatus returns the lease field of a node's RAFT STATUS.
func leaseStatus(n *testkit.Node) (string, error) {
	status, err := harness.Query(n, "RAFT", "STATUS")
	if err != nil {
		return "", err
	}
	line, ok := status.Map()["lease"]
	return string(line.Text), testkit.Check(ok, "RAFT STATUS has no lease field")
}

// waitLease waits until the master's lease status equals want, and returns the master.
func waitLease(t testing.TB, c *testkit.Cluster, want string) *testkit.Node {
	t.Helper()
	var n *testkit.Node
	testkit.Eventually(t, harness.Timeout, "the master's lease is "+want, func() error {
		n = c.Nodes[c.WaitMaster(harness.Timeout)]
		got, err := leaseStatus(n)
		return errors.Join(err, testkit.Check(got == want, "%s reports %q", n.ID, got))
	})
	return n
}

// P2: with the default read-mode, reads and ROLE need no probe round. Replicas hold no lease,
// and both RAFT STATUS and the metrics give the reason.
func TestReadsUseTheLease(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	n := waitLease(t, c, "on")
	r := testkit.MustDial(t, n.Addr())
	r.MustDo(t, "SET", "key", "value")
	used, err := harness.Metric(t, n, "holdfast_lease_confirmations_total")
	rounds, err2 := harness.Metric(t, n, "holdfast_probe_rounds_total")
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	const reads = 2000
	for range reads / 2 {
		if got := string(r.MustDo(t, "GET", "key").Text); got != "value" {
			t.Fatalf("got %q", got)
		}
		r.MustDo(t, "ROLE")
	}
	usedAfter, err := harness.Metric(t, n, "holdfast_lease_confirmations_total")
	roundsAfter, err2 := harness.Metric(t, n, "holdfast_probe_rounds_total")
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	t.Logf("%v of %d reads confirmed by the lease, %v probe rounds", usedAfter-used, reads, roundsAfter-rounds)
	if usedAfter-used < reads*9/10 || roundsAfter-rounds > reads/5 {
		t.Errorf("%v lease confirmations and %v probe rounds for %d reads", usedAfter-used, roundsAfter-rounds, reads)
	}
	for _, o := range c.Nodes {
		if got, err := leaseStatus(o); o != n && (err != nil || got != "off: this node is not the master") {
			t.Errorf("%s: lease status = %q, %v", o.ID, got, err)
		}
	}
	waitLeaseOff(t, "not-master", func() (*testkit.Node, error) { return harness.OtherNodes(c, n)[0], nil })
}

// waitLeaseOff waits until a node's metrics report that its lease is off for the given reason. It
// calls node before every poll to choose which node to check.
func waitLeaseOff(t testing.TB, reason string, node func() (*testkit.Node, error)) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, "the lease is off: "+reason, func() error {
		n, err := node()
		if err != nil {
			return err
		}
		off, err := harness.Metric(t, n, `holdfast_lease_invalid{reason="`+reason+`"}`)
		on, err2 := harness.Metric(t, n, "holdfast_lease_valid")
		return errors.Join(err, err2, testkit.Check(off == 1 && on == 0, "off %v, on %v", off, on))
	})
}

// P2: with read-mode "quorum", the master holds no lease.
func TestQuorumReadsUseNoLease(t *testing.T) {
	t.Parallel()
	plain := testkit.StartCluster(t, testkit.ClusterOptions{Args: []string{"--read-mode", "quorum"}})
	waitLease(t, plain, `off: read-mode is not set to "lease"`)
	waitLeaseOff(t, "read-mode", masterNode(plain))
}

// masterNode returns a function that finds the master.
func masterNode(c *testkit.Cluster) func() (*testkit.Node, error) {
	return func() (*testkit.Node, error) {
		i, err := c.FindMaster()
		if err != nil {
			return nil, err
		}
		return c.Nodes[i], nil
	}
}
