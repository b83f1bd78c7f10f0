package membership_test

import (
	"errors"
	"fmt"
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

// newSeededCluster prepares a cluster whose nodes are configured with only the first node's
// address. It does not start the nodes.
func newSeededCluster(t testing.TB, opts testkit.ClusterOptions) *testkit.Cluster {
	t.Helper()
	opts.JoinByReplicaof = true
	return testkit.NewCluster(t, opts)
}

// sentinelFlags returns the flags that load a sentinel.conf in which Sentinels on several machines
// monitor the first master.
func sentinelFlags(t testing.TB) []string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "sentinel.conf")
	if err := os.WriteFile(path, []byte("sentinel monitor "+testkit.MasterName+" 192.0.2.1 6379 2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--sentinel-config", path}
}

// waitBootstrapped waits until all nodes are voters in the same cluster, and returns the cluster
// ID.
func waitBootstrapped(t testing.TB, c *testkit.Cluster) string {
	t.Helper()
	ids := map[string]bool{}
	testkit.Eventually(t, harness.Timeout, "all nodes are voters in one cluster", func() error {
		clear(ids)
		for _, n := range c.Nodes {
			r, err := harness.Query(n, "RAFT", "STATUS")
			if err != nil {
				return fmt.Errorf("%s: %w", n.ID, err)
			}
			s := r.Map()
			if voters := string(s["voters"].Text); voters != strconv.Itoa(len(c.Nodes)) || string(s["members"].Text) != voters {
				return fmt.Errorf("%s reports %s voters, waiting for %q", n.ID, voters, s["waiting"].Text)
			}
			ids[string(s["cluster"].Text)] = true
		}
		return testkit.Check(len(ids) == 1, "cluster IDs: %v", ids)
	})
	for id := range ids {
		return id
	}
	return ""
}

// startWriters is like workload.StartWriters, but each writer sends at most 50 commands a second.
func startWriters(t testing.TB, c *testkit.Cluster, n int, prefix string) *workload.Writers {
	t.Helper()
	return workload.StartWritersWith(t, n, prefix, func(int) workload.Client {
		return pacedClient{testkit.NewSentinelClient(c.Sentinels(), time.Second), time.Tick(20 * time.Millisecond)}
	})
}

type pacedClient struct {
	*testkit.SentinelClient
	tick <-chan time.Time
}

// Connect waits for the next tick. A writer calls it before every command.
func (c pacedClient) Connect() error {
	<-c.tick
	return c.SentinelClient.Connect()
}

// P1: writes acknowledged by a single-node cluster are replicated to two nodes that join later.
// Nothing is lost if the first node is killed right after the third becomes a voter.
func TestSingleNodeGrowsToThree(t *testing.T) {
	t.Parallel()
	c := newSeededCluster(t, testkit.ClusterOptions{})
	first := c.Nodes[0]
	first.Start()
	client := harness.NewRetryClient(t, c)
	client.MustDo(t, "SET", "early", "v")
	ws := startWriters(t, c, 4, "grow")
	c.Nodes[1].Start()
	c.Nodes[2].Start()
	waitBootstrapped(t, c)
	first.Kill9()
	client.MustDo(t, "SET", "late", "v")
	ws.Stop()
	ws.Verify(t, client)
	first.Start()
	c.WaitHealthy(harness.Timeout)
	for _, n := range c.Nodes {
		for _, key := range []string{"early", "late"} {
			testkit.Eventually(t, harness.Timeout, n.ID+" has "+key, func() error {
				r, err := harness.ReadLocal(n, "GET", key)
				return errors.Join(err, testkit.Check(string(r.Text) == "v", "%s is %v", key, r))
			})
		}
	}
}

// P1, P3: three empty nodes with Redis and Sentinel config files form a single cluster, whatever
// order they start in. No node serves clients until a second one is up.
func TestNodesStartInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, order := range harness.Pick([][]int{{2, 1, 0}}, [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}) {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			t.Parallel()
			c := newSeededCluster(t, testkit.ClusterOptions{Args: sentinelFlags(t)})
			for i, at := range order {
				n := c.Nodes[at]
				n.Start()
				if i > 0 {
					continue
				}
				testkit.Eventually(t, harness.Timeout, "the node logs that it is waiting", func() error {
					return testkit.Check(n.LogContains("reason=", "waiting"), "log: %s", n.Tail(500))
				})
				if r, err := harness.Query(n, "SET", "k", "v"); err == nil {
					t.Fatalf("%s accepted a write on its own: %v", n.ID, r)
				}
			}
			waitBootstrapped(t, c)
			c.WaitHealthy(harness.Timeout)
		})
	}
}

// P1, P3: the first master of a three-node cluster loses its disk and restarts with the same
// configuration. While the other nodes cannot reach it, it waits without serving clients. It then
// rejoins the existing cluster as a voter.
func TestWipedFirstMasterDoesNotBootstrapAgain(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	network := testkit.NewNetwork(t, 3)
	c := newSeededCluster(t, testkit.ClusterOptions{Network: network, Args: append(sentinelFlags(t), "--bind", "0.0.0.0")})
	for _, n := range c.Nodes {
		n.Start()
	}
	id := waitBootstrapped(t, c)
	ws := startWriters(t, c, 4, "wiped")
	harness.NewRetryClient(t, c).MustDo(t, "SET", "k", "v")
	first := c.Nodes[0]
	first.Kill9()
	if err := os.RemoveAll(first.DataDir); err != nil {
		t.Fatal(err)
	}
	network.MustSet(network.Isolate(0)...)
	first.Start()
	testkit.Eventually(t, harness.Timeout, "the node logs that it is waiting", func() error {
		return testkit.Check(first.LogContains("1 of 3 nodes are present"), "log: %s", first.Tail(500))
	})
	if r, err := harness.Query(first, "SET", "k", "second"); err == nil {
		t.Fatalf("wiped node accepted a write on its own: %v", r)
	}
	network.MustSet()
	if now := waitBootstrapped(t, c); now != id {
		t.Fatalf("cluster ID changed from %s to %s", id, now)
	}
	c.Nodes[1].Kill9() // now every write needs the wiped node
	harness.NewRetryClient(t, c).MustDo(t, "SET", "k", "w")
	ws.Stop()
	ws.Verify(t, harness.NewRetryClient(t, c))
}

// P1, P3: nodes that are killed at random times during bootstrap still form a single cluster and
// lose no acknowledged write.
func TestKillsDuringBootstrap(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const kills, longest = 8, 500 * time.Millisecond
	rng := testkit.Rand(t)
	for i := range harness.Pick(1, 10) {
		var opts testkit.ClusterOptions
		if rng.IntN(2) == 0 {
			opts.Args = sentinelFlags(t)
		}
		// Use a subtest so that each round's files are removed when the round ends.
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			c := newSeededCluster(t, opts)
			for _, n := range c.Nodes {
				n.Start()
			}
			ws := startWriters(t, c, 2, "kills")
			for range kills {
				time.Sleep(time.Duration(rng.Int64N(int64(longest))))
				n := c.Nodes[rng.IntN(len(c.Nodes))]
				n.Kill9()
				n.Start()
			}
			waitBootstrapped(t, c)
			ws.Stop()
			ws.Verify(t, harness.NewRetryClient(t, c))
		})
	}
}

// P1: REPLICAOF makes a running, empty node join another cluster without a restart. It is rejected
// if the node has data or if the target is a Redis server. It also works on a node that is still
// waiting to bootstrap.
func TestReplicaOfJoinsRunningNode(t *testing.T) {
	t.Parallel()
	// The second node must remain a replica. Joining takes many election timeouts, so the timeout
	// is shorter than that of a stable cluster.
	args := []string{"--election-timeout", "1s", "--cluster-secret", "secret-of-all-three-nodes"}
	first := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, JoinByReplicaof: true, Args: args}).Nodes[0]
	second := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, JoinByReplicaof: true, Args: args}).Nodes[0]
	redis := testkit.StartRedis(t)
	follow := func(port int) error {
		_, err := harness.Query(second, "REPLICAOF", "127.0.0.1", strconv.Itoa(port))
		return err
	}
	expectError := func(port int, why string) {
		t.Helper()
		if err := follow(port); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("REPLICAOF error = %v, want %q", err, why)
		}
	}
	harness.MustQuery(t, first, "SET", "k", "v")
	harness.MustQuery(t, second, "SET", "own", "v")
	expectError(first.Port, "is not empty")
	harness.MustQuery(t, second, "DEL", "own")
	expectError(redis.Port, "Redis server")
	expectError(second.Port, "this node itself")
	if err := follow(first.Port); err != nil {
		t.Fatal(err)
	}
	waitBootstrapped(t, &testkit.Cluster{Nodes: []*testkit.Node{first, second}})
	harness.WaitLocalValue(t, second, "k", "v")
	expectError(redis.Port, "belongs to a cluster")
	if r := harness.MustQuery(t, second, "REPLICAOF", "127.0.0.1", strconv.Itoa(first.Port)); !strings.Contains(r.String(), "Already connected") {
		t.Errorf("repeated REPLICAOF = %v", r)
	}
	if _, err := harness.Query(second, "REPLICAOF", "NO", "ONE"); err == nil || !strings.Contains(err.Error(), "FAILOVER") {
		t.Errorf("NO ONE: %v", err)
	}
	waiting := newSeededCluster(t, testkit.ClusterOptions{Size: 1, Args: append(sentinelFlags(t), args...)}).Nodes[0]
	waiting.Start()
	testkit.Eventually(t, harness.Timeout, "a node that is waiting to bootstrap accepts REPLICAOF", func() error {
		_, err := harness.Query(waiting, "REPLICAOF", "127.0.0.1", strconv.Itoa(first.Port))
		return err
	})
	waitBootstrapped(t, &testkit.Cluster{Nodes: []*testkit.Node{first, second, waiting}})
}
