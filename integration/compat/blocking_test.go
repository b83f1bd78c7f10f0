package compat_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// queues names the lists that the blocking tests use.
var queues = []string{"jobs:0", "jobs:1"}

// startBlocked sends a blocking command to n on a new connection and returns once the client is
// blocked.
func startBlocked(t testing.TB, n *testkit.Node, args ...string) *testkit.Client {
	t.Helper()
	c := testkit.MustDial(t, n.Addr())
	id := strconv.FormatInt(c.MustDo(t, "CLIENT", "ID").Int(), 10)
	if err := c.Send(args...); err != nil {
		t.Fatal(err)
	}
	other := testkit.MustDial(t, n.Addr())
	testkit.Eventually(t, harness.Timeout, "the client is blocked", func() error {
		line := string(other.MustDo(t, "CLIENT", "LIST", "ID", id).Text)
		return testkit.Check(strings.Contains(line, "flags=b"), "%s", line)
	})
	return c
}

// Blocked clients are served in FIFO order, whichever node they are connected to.
func TestBlockedClientsShareOneQueue(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	producer := testkit.MustDial(t, c.Nodes[at].Addr())
	var waiting []*testkit.Client
	for i := range 9 {
		waiting = append(waiting, startBlocked(t, c.Nodes[i%3], "BLPOP", "none", queues[0], "0"))
	}
	for i, p := range waiting {
		producer.MustDo(t, "RPUSH", queues[0], strconv.Itoa(i))
		if r, err := p.Read(); err != nil || len(r.Elems) != 2 || string(r.Elems[1].Text) != strconv.Itoa(i) {
			t.Errorf("client %d got %s: %v", i, r, err)
		}
	}

	replica := c.Nodes[(at+1)%3]
	start := testkit.Now()
	slow := testkit.MustDial(t, replica.Addr())
	if r := slow.MustDo(t, "BLPOP", queues[0], "0.3"); r.Elems != nil || testkit.Now()-start < 300*time.Millisecond {
		t.Errorf("after %v: %s", testkit.Now()-start, r)
	}
}

// Jobs pushed after a forwarding replica was killed are not delivered to the workers that were
// blocked on that replica. The master removes those workers as soon as it notices the closed
// connection, without waiting for a timeout.
func TestWorkersOnKilledReplicaReceiveNoJobs(t *testing.T) {
	t.Parallel()
	const workers = 20
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	producer, replica := testkit.MustDial(t, c.Nodes[at].Addr()), c.Nodes[(at+1)%3]
	for range workers {
		startBlocked(t, replica, "BRPOP", queues[0], "0")
	}
	survivor := startBlocked(t, c.Nodes[(at+2)%3], "BRPOP", queues[0], "0")
	applied := func() string {
		return testkit.ParseInfo(string(producer.MustDo(t, "INFO", "replication").Text))["master_repl_offset"]
	}
	producer.MustDo(t, "DEL", "barrier") // waits until the master has applied all earlier entries
	before := applied()
	replica.Kill9()
	testkit.Eventually(t, harness.Timeout, "the master commits the removal of the workers", func() error {
		return testkit.Check(applied() != before, "the log still ends at %s", before)
	})
	for i := range workers + 1 {
		producer.MustDo(t, "LPUSH", queues[0], strconv.Itoa(i))
	}
	if n := producer.MustDo(t, "LLEN", queues[0]).Int(); n != workers {
		t.Errorf("%d jobs are left, want %d", n, workers)
	}
	if r, err := survivor.Read(); err != nil || len(r.Elems) != 2 {
		t.Errorf("the worker on the other replica got %s, %v", r, err)
	}
	if c.Nodes[at].LogContains("connected to an unresponsive node") {
		t.Error("the master removed the workers only after a timeout")
	}
}

// Changing the cluster secret replaces the connections between nodes. Workers stay blocked.
func TestWorkersStayBlockedDuringSecretRotation(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	producer := testkit.MustDial(t, c.Nodes[at].Addr())
	worker := startBlocked(t, c.Nodes[(at+1)%3], "BRPOP", queues[0], "0")
	producer.MustDo(t, "RAFT", "SECRET", "another-secret-for-this-test")
	producer.MustDo(t, "LPUSH", queues[0], "job")
	if r, err := worker.Read(); err != nil || len(r.Elems) != 2 {
		t.Errorf("the worker got %s, %v", r, err)
	}
}
