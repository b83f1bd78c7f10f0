package operations_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P1, P5, P7: 31 MiB values work. Commands that would make an entry or value exceed max-entry-bytes
// are rejected before they reach the log. All acknowledged writes survive a restart of all nodes.
// Short runs use one node, because on a busy machine replicating such a large entry is slow enough
// to trigger an election.
func TestLargeValues(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: harness.Pick(1, 3)})
	m := harness.NewRetryClient(t, c)
	large := workload.Blob(1, 31*harness.MiB)
	m.MustDo(t, "SET", "large", large)
	key, grown := grow(t, c)
	m.MustDo(t, "SET", "small", "untouched")

	for _, size := range []int{33, 61, 80} {
		expectTooLarge(t, c, "SET of "+strconv.Itoa(size)+" MiB", [][]string{{"SET", "small", workload.Blob(2, size*harness.MiB)}})
		expectTooLarge(t, c, "SETRANGE to "+strconv.Itoa(size)+" MiB", [][]string{{"SETRANGE", "small", strconv.Itoa(size * harness.MiB), "x"}})
		expectTooLarge(t, c, "MULTI of "+strconv.Itoa(size)+" SETs of 1 MiB", transaction(size))
	}
	expectTooLarge(t, c, "APPEND beyond 32 MiB", [][]string{{"APPEND", key, workload.Blob(3, 7*harness.MiB)}})

	check := func(when string) {
		t.Helper()
		for key, want := range map[string]string{"large": large, key: grown, "small": "untouched", "in-transaction": ""} {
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
	check("after restarting all nodes")
}

// grow builds a 28 MiB value with APPEND and returns its key and value. If an APPEND is in doubt,
// it starts over with a new key.
func grow(t testing.TB, c *testkit.Cluster) (key, value string) {
	t.Helper()
	try := 0
	testkit.Eventually(t, harness.RetryTimeout, "the appends succeed", func() error {
		try++
		key, value = "grown:"+strconv.Itoa(try), ""
		f := testkit.NewSentinelClient(c.Sentinels(), 20*time.Second)
		defer f.Close()
		for i := range 4 {
			part := workload.Blob(byte(10+i), 7*harness.MiB)
			if _, _, err := f.Do("APPEND", key, part); err != nil {
				return err
			}
			value += part
		}
		return nil
	})
	return key, value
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
