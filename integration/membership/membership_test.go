package membership_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// retryOnMaster retries a command on the master until the command succeeds or done returns true.
func retryOnMaster(t testing.TB, nodes []*testkit.Node, done func(addr string) bool, args ...string) {
	t.Helper()
	c := &testkit.Cluster{Nodes: nodes}
	testkit.Eventually(t, harness.Timeout, strings.Join(args, " "), func() error {
		at, err := c.FindMaster()
		if err != nil {
			return err
		}
		addr := nodes[at].Addr()
		if done(addr) {
			return nil
		}
		client, err := testkit.Dial(addr, harness.Timeout)
		if err != nil {
			return err
		}
		defer client.Close()
		_, err = client.Do(args...)
		return err
	})
}

// P1, P8: under load from 16 writers, each of three nodes is replaced by an empty node with a new
// ID and address. No write is lost, no client waits more than 2 s and no other node restarts. The
// old nodes log their removal and exit.
func TestEveryNodeIsReplacedUnderLoad(t *testing.T) {
	harness.Parallel(t)
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) { replaceEveryMachine(t, try) })
}

// replaceEveryMachine reports lost writes to strict. Other failures go to t and may be retried.
func replaceEveryMachine(strict, t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	everyone := *c
	var fresh []*testkit.Node
	for i, seed := range []*testkit.Node{c.Nodes[1], c.Nodes[2], nil} {
		if seed == nil {
			seed = fresh[0] // the only original node left is the one being replaced
		}
		fresh = append(fresh, c.NewJoiner(fmt.Sprintf("m%d", i+1), seed))
	}
	everyone.Nodes = append(append([]*testkit.Node{}, c.Nodes...), fresh...)
	ws := workload.StartWriters(t, &everyone, 16, "replace")
	time.Sleep(300 * time.Millisecond)
	start := testkit.Now()
	now := append([]*testkit.Node{}, c.Nodes...)
	for i, old := range c.Nodes {
		fresh[i].Start()
		harness.WaitVoters(t, append(append([]*testkit.Node{}, now...), fresh[i])...)
		retryOnMaster(t, append(append([]*testkit.Node{}, now...), fresh[i]), func(addr string) bool {
			found, err := harness.MemberRoles(addr)
			return err == nil && found[old.ID] == ""
		}, "RAFT", "REPLACE", old.ID, fresh[i].ID)
		if code := old.WaitExit(harness.Timeout); code <= 0 {
			t.Errorf("%s: exit code = %d, want > 0", old.ID, code)
		}
		if !old.LogContains("removed from its cluster") {
			t.Errorf("%s did not log why it exited:\n%s", old.ID, old.Tail(1000))
		}
		now[i] = fresh[i]
		harness.WaitVoters(t, now...)
		time.Sleep(300 * time.Millisecond)
	}
	for _, n := range fresh {
		if !n.Running() {
			t.Errorf("%s is no longer running:\n%s", n.ID, n.Tail(1000))
		}
	}
	ws.Stop()
	all, worst := ws.Gaps(start)
	t.Logf("%d writes acknowledged; longest gap %v overall, %v for the worst of 16 clients; errors %v", ws.Acknowledged(), all, worst, ws.Failures())
	if worst > harness.Pick(20*time.Second, 2*time.Second) {
		t.Errorf("a client waited for %v", worst)
	}
	ws.Verify(strict, harness.NewRetryClient(t, &testkit.Cluster{Nodes: fresh}))
}

// P1: a node that loses its disk and restarts with the same command line automatically becomes a
// voter again and recovers all data.
func TestWipedNodeRejoinsAutomatically(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	ws := workload.StartWriters(t, c, 4, "wipe")
	at := c.WaitMaster(harness.Timeout)
	wiped, other := c.Nodes[(at+1)%3], c.Nodes[(at+2)%3]
	for range 2 {
		wiped.Kill9()
		if err := os.RemoveAll(wiped.DataDir); err != nil {
			t.Fatal(err)
		}
		wiped.Start()
		harness.WaitVoters(t, c.Nodes...)
		c.WaitHealthy(harness.Timeout)
	}
	other.Kill9() // now every write needs the wiped node
	time.Sleep(500 * time.Millisecond)
	ws.Stop()
	ws.Verify(t, harness.NewRetryClient(t, c))
	other.Start()
	c.WaitHealthy(harness.Timeout)
}

// P1: while its two peers are down, a wiped node neither bootstraps a cluster nor serves clients.
// It logs what it is waiting for. When the peers return, it rejoins them and no data is lost.
func TestWipedNodeAloneDoesNotBootstrap(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	harness.NewRetryClient(t, c).MustDo(t, "SET", "precious", "v")
	for _, n := range c.Nodes {
		n.Kill9()
	}
	alone := c.Nodes[0]
	if err := os.RemoveAll(alone.DataDir); err != nil {
		t.Fatal(err)
	}
	alone.Start()
	testkit.Eventually(t, harness.Timeout, "the node logs which peers it is waiting for", func() error {
		return testkit.Check(alone.LogContains("cluster is not bootstrapped yet", "n2", "n3"), "log: %s", alone.Tail(500))
	})
	c.Nodes[1].Start()
	testkit.Eventually(t, harness.Timeout, "the node logs why it is waiting", func() error {
		return testkit.Check(alone.LogContains("data directory is empty", "no confirmed master"), "log: %s", alone.Tail(500))
	})
	for range 20 {
		for _, n := range c.Nodes[:2] {
			if role, err := testkit.Role(n.Addr()); err == nil && role == "master" {
				t.Fatalf("%s became master although only one node has data", n.ID)
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
	c.Nodes[2].Start()
	harness.WaitVoters(t, c.Nodes...)
	c.WaitHealthy(harness.Timeout)
	if got := harness.NewRetryClient(t, c).MustDo(t, "GET", "precious").String(); !strings.Contains(got, "v") {
		t.Errorf("precious is %s", got)
	}
}

// After two of three disks are lost permanently, a confirmed "holdfast recover" turns the third
// node into a single-node cluster that keeps its data. Empty nodes can join the new cluster, but a
// returning node of the old cluster cannot.
func TestRecoveryFromLostQuorum(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	testkit.Eventually(t, harness.Timeout, "all nodes have the key", func() error {
		client, err := testkit.Dial(c.Nodes[c.WaitMaster(harness.Timeout)].Addr(), harness.Timeout)
		if err != nil {
			return err
		}
		defer client.Close()
		if _, err = client.Do("SET", "k", "v"); err != nil {
			return err
		}
		have, err := client.Do("WAIT", "2", "10000")
		return errors.Join(err, testkit.Check(have.Int() == 2, "only %v of 2 replicas", have))
	})
	for _, n := range c.Nodes {
		n.Kill9()
	}
	recoverNode := func(more ...string) (string, error) {
		args := append([]string{
			"recover", "--node-id", "n1", "--dir", c.Nodes[0].DataDir, "--bind", "127.0.0.1",
			"--raft-port", strconv.Itoa(c.Nodes[0].RaftPort), "--join", "127.0.0.1:1", "--cluster-secret", c.Secret(),
		}, more...)
		out, err := exec.Command(testkit.Binary(t), args...).CombinedOutput()
		return string(out), err
	}
	text, err := recoverNode()
	_, consent, found := strings.Cut(text, "To confirm, add ")
	if err == nil || !found || !strings.Contains(text, "The members are n1, n2, n3") {
		t.Fatalf("recover without confirmation: %v\n%s", err, text)
	}
	if text, err = recoverNode(strings.Fields(consent)[0]); err != nil {
		t.Fatalf("recover with confirmation: %v\n%s", err, text)
	}
	c.Nodes[0].Start()
	harness.WaitVoters(t, c.Nodes[0])
	c.Nodes[1].Start() // still has its old data directory
	fresh := c.NewJoiner("n4", c.Nodes[0])
	fresh.Start()
	harness.WaitVoters(t, c.Nodes[0], fresh)
	for _, n := range []*testkit.Node{c.Nodes[0], fresh} {
		testkit.Eventually(t, harness.Timeout, "the key is present", func() error {
			r, err := harness.Query(n, "GET", "k")
			if err != nil {
				return err
			}
			return testkit.Check(string(r.Text) == "v", "k is %v", r)
		})
	}
	if role, err := testkit.Role(c.Nodes[1].Addr()); err == nil && role == "master" {
		t.Error("a node of the old cluster is master")
	}
}

// A five-node cluster keeps accepting writes after two simultaneous failures. A removed member can
// be added again once its data directory is wiped.
func TestFiveNodes(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	all := append([]*testkit.Node{}, c.Nodes...)
	for _, id := range []string{"n4", "n5"} {
		n := c.NewJoiner(id, c.Nodes...)
		n.Start()
		all = append(all, n)
		harness.WaitVoters(t, all...)
	}
	five := *c
	five.Nodes = all
	five.WaitHealthy(harness.Timeout)
	ws := workload.StartWriters(t, &five, 8, "five")
	time.Sleep(300 * time.Millisecond)
	at := five.WaitMaster(harness.Timeout)
	five.Nodes[at].Kill9()
	five.Nodes[(at+1)%5].Kill9()
	five.WaitMaster(harness.Timeout)
	time.Sleep(500 * time.Millisecond)
	ws.Stop()
	ws.Verify(t, harness.NewRetryClient(t, &five))
	five.Nodes[at].Start()
	five.Nodes[(at+1)%5].Start()
	five.WaitHealthy(harness.Timeout)

	gone := all[(five.WaitMaster(harness.Timeout)+1)%5]
	member := func(want bool) func(addr string) bool {
		return func(addr string) bool {
			found, err := harness.MemberRoles(addr)
			return err == nil && (found[gone.ID] != "") == want
		}
	}
	retryOnMaster(t, all, member(false), "RAFT", "REMOVE", gone.ID)
	gone.WaitExit(harness.Timeout)
	if err := os.RemoveAll(gone.DataDir); err != nil {
		t.Fatal(err)
	}
	retryOnMaster(t, all, member(true), "RAFT", "ADD", gone.ID, testkit.Loopback(gone.RaftPort))
	gone.Start()
	harness.WaitVoters(t, all...)
}
