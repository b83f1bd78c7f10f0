package upgrade_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// level returns the cluster's apply level as reported by n.
func level(t testing.TB, n *testkit.Node) string {
	t.Helper()
	return testkit.ParseInfo(string(harness.MustQuery(t, n, "INFO", "raft").Text))["raft_apply_level"]
}

// searchBacklog is a script that exceeds the work limit at apply level 1, but not at level 2. If it
// completes, it increments a counter, so a node that applies the wrong rules diverges.
const searchBacklog = "for i = 1, 2000 do redis.call('lrem', 'backlog', 1, 'x') end return redis.call('incr', 'searches')"

// checkLevelOneRules checks that an upgraded node still follows the rules of apply level 1.
func checkLevelOneRules(t testing.TB, n *testkit.Node) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, "level 1 rules apply", func() error { // the master may change
		reply, err := harness.Query(n, "EVAL", searchBacklog, "0")
		return testkit.Check(strings.Contains(fmt.Sprint(err), "work-limit"), "got %v (%v)", reply, err)
	})
}

// P1, P6: a rolling upgrade under load loses no acknowledged write. The apply level is raised only
// after the last node is upgraded, so old nodes can read every entry until then. A node that is
// downgraded later exits before applying an entry, and the others keep serving.
func TestRollingUpgrade(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	earlier, now := buildPrevious(t), testkit.Binary(t)
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Path: earlier, Args: []string{"--replica-mode", "forward"}})
	harness.NewRetryClient(t, c).MustDo(t, "RPUSH", "backlog", strings.Repeat("j", 1<<20), "last")
	ws := workload.StartPacedWriters(t, c, 4, "upgrade")
	lead := c.WaitHealthy(harness.Timeout)
	order := []int{(lead + 1) % 3, (lead + 2) % 3, lead}
	for k, i := range order {
		n := c.Nodes[i]
		if code := n.Term(harness.Timeout); code != 0 {
			t.Fatalf("%s exited with code %d", n.ID, code)
		}
		n.SetPath(now)
		n.Start()
		c.WaitHealthy(harness.Timeout)
		// Wait long enough to notice a premature level change.
		testkit.Pause(t.Context(), 2*time.Second)
		if k < len(order)-1 {
			if got := level(t, n); got != "1" {
				t.Fatalf("after %d of 3 nodes the level is %s", k+1, got)
			}
			checkLevelOneRules(t, n)
		}
	}
	testkit.Eventually(t, harness.Timeout, "the level is raised everywhere", func() error {
		for _, n := range c.Nodes {
			if got := level(t, n); got != "2" {
				return fmt.Errorf("%s has %s", n.ID, got)
			}
		}
		return nil
	})
	ws.Stop()
	ws.Verify(t, harness.NewRetryClient(t, c))
	if got := harness.NewRetryClient(t, c).MustDo(t, "EVAL", searchBacklog, "0").Int(); got != 1 {
		t.Errorf("the script has completed %d times, want 1", got)
	}
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")

	downgraded := c.Nodes[(c.WaitHealthy(harness.Timeout)+1)%3]
	if code := downgraded.Term(harness.Timeout); code != 0 {
		t.Fatalf("%s exited with code %d", downgraded.ID, code)
	}
	downgraded.SetPath(earlier)
	downgraded.Start()
	if code := downgraded.WaitExit(harness.Timeout); code == 0 || !downgraded.LogContains("level=ERROR", "requires a newer release") {
		t.Errorf("downgraded node exited with code %d and log\n%s", code, downgraded.Tail(2000))
	}
	harness.NewRetryClient(t, c).MustDo(t, "SET", "after", "v")
	downgraded.SetPath(now)
	downgraded.Start() // replays the level 1 entries under level 1 rules
	c.WaitHealthy(harness.Timeout)
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")
}

// P6: an upgraded master rejects TOUCHAFTER while an old node remains. A policy that is configured
// during the upgrade takes effect once the level has been raised.
func TestTouchAfterWaitsForTheUpgrade(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const policy = "web PREFIX sess: IDLENGTH 32 TOMBSTONE 0 TOUCHAFTER 60"
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Path: buildPrevious(t)})
	upgrade := func(n *testkit.Node) {
		n.Term(harness.Timeout)
		n.SetPath(testkit.Binary(t))
		n.AddArgs("--session-policy", policy)
		n.Start()
		c.WaitHealthy(harness.Timeout)
	}

	old := c.Nodes[2]
	upgrade(c.Nodes[0])
	upgrade(c.Nodes[1])
	testkit.Eventually(t, harness.Timeout, "an upgraded master rejects the option", func() error {
		_, _ = harness.Query(old, "FAILOVER") // fails unless the old node is the master
		_, err := harness.Query(c.Nodes[0], strings.Fields("SESSION POLICY SET "+policy)...)
		return testkit.Check(strings.Contains(fmt.Sprint(err), "requires apply level 2"), "got %v", err)
	})
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")

	upgrade(old)
	testkit.Eventually(t, harness.Timeout, "the configured policy is in effect", func() error {
		list, err := harness.Query(old, "SESSION", "POLICY", "LIST")
		return testkit.Check(len(list.Elems) == 1 && list.Elems[0].Map()["touchafter"].Int() == 60, "got %v (%v)", list, err)
	})
}
