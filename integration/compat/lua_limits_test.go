package compat_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P6: the script limits are the same on all nodes and survive a snapshot and a restart.
// lua-time-limit does not change them, and script-memory-limit must fit within memory-limit.
func TestScriptLimitsAreReplicated(t *testing.T) {
	t.Parallel()
	args := []string{"--lua-time-limit", "1", "--memory-limit", "1gb"}
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Args: args})
	master := testkit.MustDial(t, c.Nodes[c.WaitHealthy(harness.Timeout)].Addr())
	loop := []string{"EVAL", "for i = 1, 5e6 do end", "0"}
	master.MustDo(t, loop...)

	master.MustDo(t, "CONFIG", "SET", "work-limit", "1", "script-memory-limit", "256mb")
	if reply, err := master.Do(loop...); string(reply.Text) != string(resp.ErrWork) {
		t.Errorf("script with the lowered limit returned %v, %v", reply, err)
	}
	for _, set := range [][2]string{{"script-memory-limit", "257mb"}, {"memory-limit", "1000mb"}} {
		reply, err := master.Do("CONFIG", "SET", set[0], set[1])
		if !strings.Contains(reply.String(), "exceeds a quarter of memory-limit") {
			t.Errorf("CONFIG SET %v = %v, %v", set, reply, err)
		}
	}

	for _, n := range c.Nodes {
		testkit.MustDial(t, n.Addr()).MustDo(t, "SAVE")
	}
	for _, n := range c.Nodes {
		n.Kill9()
		n.Start()
	}
	c.WaitHealthy(harness.Timeout)
	for _, n := range c.Nodes {
		client := testkit.MustDial(t, n.Addr())
		testkit.Eventually(t, harness.Timeout, n.ID+" has the limits", func() error {
			got := client.MustDo(t, "CONFIG", "GET", "*-limit").Map()
			ms, bytes := string(got["work-limit"].Text), string(got["script-memory-limit"].Text)
			return testkit.Check(ms == "1" && bytes == "268435456", "got %s ms and %s bytes", ms, bytes)
		})
	}
}
