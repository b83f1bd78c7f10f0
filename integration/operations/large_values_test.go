package operations_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P1, P5, P7: 31 MiB values work. Commands that would make an entry or value exceed max-entry-bytes
// are rejected before they reach the log. All acknowledged writes survive a restart of all nodes.
// Short runs use one node.
func TestLargeValues(t *testing.T) {
	if !testkit.Full() { // replicating the values within the proposal timeout takes all the CPUs
		t.Parallel()
	}
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Size: harness.Pick(1, 3)})
	large := workload.Blob(1, 31*harness.MiB)
	harness.DoOnMaster(t, c, "SET", "large", large) // retries, because a busy machine may time out
	m := harness.DialMaster(t, c)
	grown := workload.Blob(10, 28*harness.MiB)
	for at := 0; at < len(grown); at += len(grown) / 4 {
		m.MustDo(t, "APPEND", "grown", grown[at:at+len(grown)/4])
	}
	m.MustDo(t, "SET", "small", "untouched")

	for _, size := range harness.Pick([]int{33}, []int{33, 61, 80}) {
		expectTooLarge(t, c, "SET of "+strconv.Itoa(size)+" MiB", [][]string{{"SET", "small", strings.Repeat("x", size*harness.MiB)}})
		expectTooLarge(t, c, "SETRANGE to "+strconv.Itoa(size)+" MiB", [][]string{{"SETRANGE", "small", strconv.Itoa(size * harness.MiB), "x"}})
		expectTooLarge(t, c, "MULTI of "+strconv.Itoa(size)+" SETs of 1 MiB", transaction(size))
	}
	expectTooLarge(t, c, "APPEND beyond 32 MiB", [][]string{{"APPEND", "grown", workload.Blob(3, 7*harness.MiB)}})

	check := func(when string) {
		t.Helper()
		for key, want := range map[string]string{"large": large, "grown": grown, "small": "untouched", "in-transaction": ""} {
			if got := string(m.MustDo(t, "GET", key).Text); got != want {
				t.Errorf("%s: %s holds %d bytes, want %d as written", when, key, len(got), len(want))
			}
		}
	}
	check("after the rejected commands")
	for _, n := range c.Nodes {
		n.Kill9()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitHealthy(harness.Timeout)
	m = harness.DialMaster(t, c)
	check("after restarting all nodes")
}

// transaction returns a transaction of n SETs of 1 MiB each.
func transaction(n int) [][]string {
	commands := [][]string{{"MULTI"}}
	value := workload.Blob(4, harness.MiB)
	for range n {
		commands = append(commands, []string{"SET", "in-transaction", value})
	}
	return append(commands, []string{"EXEC"})
}

// expectTooLarge sends commands on a new connection and expects an error or a closed connection.
func expectTooLarge(t testing.TB, c *testkit.Cluster, what string, commands [][]string) {
	t.Helper()
	client := harness.DialMaster(t, c)
	defer client.Close()
	var reply testkit.Reply
	var err error
	for _, args := range commands {
		if reply, err = client.Do(args...); err != nil {
			break
		}
	}
	if err == nil {
		t.Errorf("%s was accepted with reply %v", what, reply)
		return
	}
	t.Logf("%s: %v", what, err)
}
