package membership_test

import (
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1: while its two peers are down, a wiped node neither bootstraps a cluster nor serves clients.
// It logs what it is waiting for. When the peers return, it rejoins them and no data is lost.
func TestWipedNodeAloneDoesNotBootstrap(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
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
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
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
			r, err := harness.ReadLocal(n, "GET", "k")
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

// A removed member rejoins once its data directory is wiped.
func TestRemovedMemberRejoinsWhenWiped(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	master, gone := harness.DialMaster(t, c), c.Nodes[(c.WaitMaster(harness.Timeout)+1)%3]
	master.MustDo(t, "RAFT", "REMOVE", gone.ID)
	gone.WaitExit(harness.Timeout)
	if err := os.RemoveAll(gone.DataDir); err != nil {
		t.Fatal(err)
	}
	gone.Start()
	harness.WaitVoters(t, c.Nodes...)
}

// A node that listens on another port than its entry in "peers" says so while it waits.
func TestPeersEntryWithWrongPortIsReported(t *testing.T) {
	t.Parallel()
	c := testkit.NewCluster(t, testkit.ClusterOptions{})
	n := c.Nodes[1]
	n.AddArgs("--raft-port", strconv.Itoa(n.MetricsPort), "--metrics-port", "0")
	for _, n := range c.Nodes {
		n.Start()
	}
	testkit.Eventually(t, harness.Timeout, "status names the mismatch", func() error {
		r, err := harness.Query(n, "RAFT", "STATUS")
		advice := string(r.Map()["advice"].Text)
		return testkit.Check(strings.Contains(advice, `but its "raft-port" is`), "advice: %s (%v)", advice, err)
	})
}
