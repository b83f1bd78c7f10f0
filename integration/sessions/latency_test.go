package sessions_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// The master answers skipped renewals without the log, whichever node receives them.
func TestSkippedRenewalsAreCountedOnEveryRoute(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	master := c.Nodes[c.WaitMaster(harness.Timeout)]
	testkit.Eventually(t, harness.Timeout, "the policy is accepted", func() error {
		_, err := harness.Query(master, "SESSION", "POLICY", "SET", "web", "PREFIX", "sess:", "IDLENGTH", "4", "TOMBSTONE", "0", "TOUCHAFTER", "600")
		return err
	})
	skipped := func() float64 {
		n, err := harness.Metric(t, master, "holdfast_session_renewals_skipped_total")
		if err != nil {
			t.Fatal(err)
		}
		return n
	}

	for _, n := range c.Nodes {
		conn := testkit.MustDial(t, n.Addr())
		testkit.Eventually(t, harness.Timeout, "only the renewals through "+n.ID+" are skipped", func() error {
			conn.MustDo(t, "DEL", "sess:aaaa")
			before := skipped()
			conn.MustDo(t, "SET", "sess:aaaa", "old", "EX", "36000")
			conn.MustDo(t, "SET", "sess:aaaa", "new", "EX", "36000")
			conn.MustDo(t, "SET", "sess:aaaa", "new", "EX", "36001")
			conn.MustDo(t, "EXPIRE", "sess:aaaa", "36002")
			got := skipped() - before
			return testkit.Check(got == 2, "%v renewals were skipped, want 2", got)
		})
	}
}
