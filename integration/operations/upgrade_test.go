package operations_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// level returns the cluster's apply level on a node.
func level(t testing.TB, n *testkit.Node) string {
	t.Helper()
	return testkit.ParseInfo(string(harness.MustQuery(t, n, "INFO", "raft").Text))["raft_apply_level"]
}

// checkLevelOneRules checks that an upgraded node still follows the rules of level 1. It refuses
// the new command, and only that one, also in transactions and scripts.
func checkLevelOneRules(t testing.TB, n *testkit.Node) {
	t.Helper()
	refused := "-" + string(resp.ErrLevel)
	steps := []struct{ command, reply string }{
		{"SET rule a", "+OK"},
		{"NEWAPPEND rule x", refused},
		{"APPEND rule b", ":2"},
		{"MULTI", "+OK"},
		{"NEWAPPEND rule x", refused},
		{"EXEC", "-EXECABORT"},
		{"EVAL return(redis.pcall('newappend','rule','x')) 0", "-" + string(resp.ErrScriptUnknown)},
		{"GET rule", `$"ab"`},
	}
	var pipeline [][]string
	for _, s := range steps {
		pipeline = append(pipeline, strings.Fields(s.command))
	}
	testkit.Eventually(t, harness.Timeout, "level 1 is in force", func() error { // the master may change
		c, err := testkit.Dial(n.Addr(), harness.Timeout)
		if err != nil {
			return err
		}
		defer c.Close()
		replies, err := c.Pipeline(pipeline...)
		for i, r := range replies {
			ok := strings.HasPrefix(r.String(), steps[i].reply)
			err = errors.Join(err, testkit.Check(ok, "%s answers %s", steps[i].command, r))
		}
		return err
	})
}

// P1, P6: nodes of an earlier release are upgraded one after the other under load, and no
// acknowledged write is lost. As long as an old node is left, it can read all entries. Then the
// apply level is raised. A node that is downgraded afterwards stops before it applies an entry, and
// the others go on. The tag level2 builds the newer release.
func TestRollingUpgrade(t *testing.T) {
	harness.Parallel(t)
	if testing.Short() {
		t.Skip("starts processes")
	}
	earlier, now := testkit.Binary(t), testkit.Binary(t, "level2")
	c := harness.StartCluster(t, testkit.ClusterOptions{Path: earlier, Args: []string{"--replica-mode", "forward"}})
	ws := workload.StartWriters(t, c, 4, "upgrade")
	lead := c.WaitWhole(harness.Timeout)
	order := []int{(lead + 1) % 3, (lead + 2) % 3, lead}
	for k, i := range order {
		n := c.Nodes[i]
		if code := n.Term(10 * time.Second); code != 0 {
			t.Fatalf("%s ended with code %d", n.ID, code)
		}
		n.Use(now)
		n.Start()
		c.WaitWhole(harness.Timeout)
		testkit.Pause(t.Context(), 2*time.Second) // a raised level would show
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
	client := harness.NewRetryClient(t, c)
	client.MustDo(t, "APPEND", "rule", "c")
	client.MustDo(t, "NEWAPPEND", "rule", "d")
	if got := string(client.MustDo(t, "GET", "rule").Text); got != "abCd" {
		t.Errorf("at level 2 the value is %q, want abCd", got)
	}
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")

	back := c.Nodes[(c.WaitWhole(harness.Timeout)+1)%3]
	if code := back.Term(10 * time.Second); code != 0 {
		t.Fatalf("%s ended with code %d", back.ID, code)
	}
	back.Use(earlier)
	back.Start()
	if code := back.WaitExit(20 * time.Second); code == 0 || !back.LogContains("level=ERROR", "needs a newer release") {
		t.Errorf("the earlier release ended with code %d and\n%s", code, back.Tail(2000))
	}
	harness.NewRetryClient(t, c).MustDo(t, "SET", "after", "v")
	back.Use(now)
	back.Start() // it replays the entries of level 1 by the rules of level 1
	c.WaitWhole(harness.Timeout)
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")
}
