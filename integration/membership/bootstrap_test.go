package membership_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// newGrown prepares three nodes that name only the first one.
func newGrown(t testing.TB, opts testkit.ClusterOptions) *testkit.Cluster {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	opts.Grown = true
	return testkit.NewCluster(t, opts)
}

// underWatch are the flags of nodes whose sentinel.conf says that Sentinels on several machines watch
// the first master.
func underWatch(t testing.TB) []string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "sentinel.conf")
	if err := os.WriteFile(path, []byte("sentinel monitor "+testkit.MasterName+" 192.0.2.1 6379 2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--sentinel-config", path}
}

// waitGrown waits until the nodes are one cluster in which each has a vote, and returns its id.
func waitGrown(t testing.TB, c *testkit.Cluster) string {
	t.Helper()
	ids := map[string]bool{}
	testkit.Eventually(t, harness.Timeout, "all nodes have a vote in one cluster", func() error {
		clear(ids)
		for _, n := range c.Nodes {
			r, err := harness.Query(n, "RAFT", "STATUS")
			if err != nil {
				return fmt.Errorf("%s: %w", n.ID, err)
			}
			s := r.Map()
			if voters := string(s["voters"].Text); voters != strconv.Itoa(len(c.Nodes)) || string(s["members"].Text) != voters {
				return fmt.Errorf("%s knows %s voters, waiting for %q", n.ID, voters, s["waiting"].Text)
			}
			ids[string(s["cluster"].Text)] = true
		}
		return testkit.Check(len(ids) == 1, "the clusters are %v", ids)
	})
	for id := range ids {
		return id
	}
	return ""
}

// P1: what a node has acknowledged while it was alone is on all three after two others have joined
// it. The first one is killed right after the third one got its vote, and nothing is lost.
func TestLoneNodeBecomesThree(t *testing.T) {
	harness.Parallel(t)
	c := newGrown(t, testkit.ClusterOptions{})
	first := c.Nodes[0]
	first.Start()
	client := harness.NewRetryClient(t, c)
	client.MustDo(t, "SET", "early", "v")
	ws := workload.StartWriters(t, c, 4, "grow")
	c.Nodes[1].Start()
	c.Nodes[2].Start()
	waitGrown(t, c)
	first.Kill9()
	client.MustDo(t, "SET", "late", "v")
	ws.Stop()
	ws.Verify(t, client)
	first.Start()
	c.WaitWhole(harness.Timeout)
	for _, n := range c.Nodes {
		for _, key := range []string{"early", "late"} {
			testkit.Eventually(t, harness.Timeout, n.ID+" has "+key, func() error {
				r, err := harness.Query(n, "GET", key)
				return errors.Join(err, testkit.Check(string(r.Text) == "v", "%s is %v", key, r))
			})
		}
	}
}

// P1, P3: three empty nodes whose files say that they were Redis and Sentinel become one cluster, in
// whatever order they start. None serves before a second one is there.
func TestNodesStartInAnyOrder(t *testing.T) {
	harness.Parallel(t)
	for _, order := range harness.Pick([][]int{{0, 1, 2}, {2, 1, 0}}, [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}) {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			harness.Parallel(t)
			c := newGrown(t, testkit.ClusterOptions{Args: underWatch(t)})
			for i, at := range order {
				n := c.Nodes[at]
				n.Start()
				if i > 0 {
					continue
				}
				testkit.Eventually(t, harness.Timeout, "it says that it waits", func() error {
					return testkit.Check(n.LogContains("reason=", "waiting"), "its log: %s", n.Tail(500))
				})
				if r, err := harness.Query(n, "SET", "k", "v"); err == nil {
					t.Fatalf("%s serves alone: %v", n.ID, r)
				}
			}
			waitGrown(t, c)
			c.WaitWhole(harness.Timeout)
		})
	}
}

// P1, P3: on three machines the first master loses its disk, and is started with the same settings.
// While the others do not reach it, it waits and serves nobody. Then it returns to the cluster and
// counts again.
func TestWipedFirstMasterFormsNoSecondCluster(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	network := testkit.NewNetwork(t, 3)
	c := newGrown(t, testkit.ClusterOptions{Network: network, Args: append(underWatch(t), "--bind", "0.0.0.0")})
	for _, n := range c.Nodes {
		n.Start()
	}
	id := waitGrown(t, c)
	ws := workload.StartWriters(t, c, 4, "wiped")
	harness.NewRetryClient(t, c).MustDo(t, "SET", "k", "v")
	first := c.Nodes[0]
	first.Kill9()
	if err := os.RemoveAll(first.DataDir); err != nil {
		t.Fatal(err)
	}
	network.MustSet(network.Alone(0)...)
	first.Start()
	testkit.Eventually(t, harness.Timeout, "it waits", func() error {
		return testkit.Check(first.LogContains("waiting for a second node"), "its log: %s", first.Tail(500))
	})
	if r, err := harness.Query(first, "SET", "k", "second"); err == nil {
		t.Fatalf("it serves alone: %v", r)
	}
	network.MustSet()
	if now := waitGrown(t, c); now != id {
		t.Fatalf("cluster %s has become %s", id, now)
	}
	c.Nodes[1].Kill9() // from now on every write needs the new disk
	harness.NewRetryClient(t, c).MustDo(t, "SET", "k", "w")
	ws.Stop()
	ws.Verify(t, harness.NewRetryClient(t, c))
}

// P1, P3: nodes that are killed at random moments while they become a cluster are one in the end,
// and have everything that was acknowledged on the way.
func TestKillsWhileAClusterForms(t *testing.T) {
	harness.Parallel(t)
	const kills, longest = 8, 500 * time.Millisecond
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	draw := rand.New(rand.NewPCG(seed, 0))
	for i := range harness.Pick(1, 50) {
		var opts testkit.ClusterOptions
		if draw.IntN(2) == 0 {
			opts.Args = underWatch(t)
		}
		t.Run(strconv.Itoa(i), func(t *testing.T) { // its files go at the end
			c := newGrown(t, opts)
			for _, n := range c.Nodes {
				n.Start()
			}
			ws := workload.StartWriters(t, c, 2, "kills")
			for range kills {
				time.Sleep(time.Duration(draw.Int64N(int64(longest))))
				n := c.Nodes[draw.IntN(len(c.Nodes))]
				n.Kill9()
				n.Start()
			}
			waitGrown(t, c)
			ws.Stop()
			ws.Verify(t, harness.NewRetryClient(t, c))
		})
	}
}

// P1: REPLICAOF takes a running node without data into another cluster, and the process goes on. A
// node with data refuses and keeps it, and so does one that would follow a real Redis. A node that
// waits for a cluster can be told one.
func TestReplicaOfTakesARunningNodeIn(t *testing.T) {
	harness.Parallel(t)
	args := []string{"--masterauth", "m"}
	first := harness.StartCluster(t, testkit.ClusterOptions{Size: 1, Grown: true, Args: args}).Nodes[0]
	second := harness.StartCluster(t, testkit.ClusterOptions{Size: 1, Grown: true, Args: args}).Nodes[0]
	real1 := testkit.StartRedis(t)
	follow := func(port int) error {
		_, err := harness.Query(second, "REPLICAOF", "127.0.0.1", strconv.Itoa(port))
		return err
	}
	refused := func(port int, why string) {
		t.Helper()
		if err := follow(port); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("it answers %v, want %q", err, why)
		}
	}
	harness.MustQuery(t, first, "SET", "k", "v")
	harness.MustQuery(t, second, "SET", "own", "v")
	refused(first.Port, "data of its own")
	harness.MustQuery(t, second, "DEL", "own")
	refused(real1.Port, "Redis server")
	refused(second.Port, "this node itself")
	if err := follow(first.Port); err != nil {
		t.Fatal(err)
	}
	waitGrown(t, &testkit.Cluster{Nodes: []*testkit.Node{first, second}})
	if r := harness.MustQuery(t, second, "GET", "k"); string(r.Text) != "v" || !second.Running() {
		t.Errorf("it has %v", r)
	}
	refused(real1.Port, "belongs to a cluster")
	if r := harness.MustQuery(t, second, "REPLICAOF", "127.0.0.1", strconv.Itoa(first.Port)); !strings.Contains(r.String(), "Already connected") {
		t.Errorf("the same again: %v", r)
	}
	if _, err := harness.Query(second, "REPLICAOF", "NO", "ONE"); err == nil || !strings.Contains(err.Error(), "FAILOVER") {
		t.Errorf("NO ONE: %v", err)
	}
	waiting := newGrown(t, testkit.ClusterOptions{Size: 1, Args: append(underWatch(t), args...)}).Nodes[0]
	waiting.Start()
	testkit.Eventually(t, harness.Timeout, "a first master that waits is told its cluster", func() error {
		_, err := harness.Query(waiting, "REPLICAOF", "127.0.0.1", strconv.Itoa(first.Port))
		return err
	})
	waitGrown(t, &testkit.Cluster{Nodes: []*testkit.Node{first, second, waiting}})
}
