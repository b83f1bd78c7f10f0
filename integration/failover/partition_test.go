package failover_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// startNetworked starts a cluster on a network that can be partitioned. It requires a sandbox.
func startNetworked(t testing.TB, opts testkit.ClusterOptions) (*testkit.Cluster, *testkit.Network) {
	t.Helper()
	opts.Network = testkit.NewNetwork(t, 3)
	return harness.StartCluster(t, opts), opts.Network
}

// partition describes a network fault between the master and the two replicas.
type partition struct {
	name  string
	paths func(n *testkit.Network, master, one, two int) []testkit.Path
	kill  bool // also kill the master
	flap  bool // the network fails and recovers repeatedly
}

// partitions lists the network faults to inject into a three-node cluster.
var partitions = []partition{
	{name: "master isolated", paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Isolate(m) }},
	{name: "replica isolated", paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Isolate(a) }},
	{name: "master cannot send", paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Outbound(m) }},
	{name: "master cannot receive", paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Inbound(m) }},
	{name: "master isolated, flapping", flap: true, paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Isolate(m) }},
	{name: "master cut off from one replica", paths: func(_ *testkit.Network, m, _, b int) []testkit.Path { return testkit.BothWays(m, b) }},
	{name: "replicas cut off from each other", paths: func(_ *testkit.Network, _, a, b int) []testkit.Path { return testkit.BothWays(a, b) }},
	{name: "replica cannot send", paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Outbound(a) }},
	{name: "replica cannot receive", paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Inbound(a) }},
	{name: "replica isolated, master killed", kill: true, paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Isolate(a) }},
	{name: "one-way ring", paths: func(_ *testkit.Network, m, a, b int) []testkit.Path {
		return []testkit.Path{{From: m, To: a}, {From: a, To: b}, {From: b, To: m}}
	}},
	{name: "loss", paths: func(n *testkit.Network, _, _, _ int) []testkit.Path { return n.Lossy(30) }},
}

// inject applies the fault for a while, then heals the network and gives the cluster time to run
// normally.
func (p partition) inject(t testing.TB, c *testkit.Cluster, n *testkit.Network, random *rand.Rand) {
	t.Helper()
	m := c.WaitMaster(harness.Timeout)
	a, b := (m+1)%3, (m+2)%3
	if random.IntN(2) == 1 {
		a, b = b, a
	}
	cut, start := p.paths(n, m, a, b), testkit.Now()
	n.MustSet(cut...)
	if p.kill {
		c.Nodes[m].Kill9()
	}
	for testkit.Now()-start < harness.Pick(600*time.Millisecond, 1500*time.Millisecond) {
		testkit.Pause(t.Context(), time.Duration(20+random.IntN(200))*time.Millisecond)
		if p.flap {
			n.MustSet()
			testkit.Pause(t.Context(), time.Duration(20+random.IntN(200))*time.Millisecond)
			n.MustSet(cut...)
		}
	}
	n.MustSet()
	if p.kill {
		c.Nodes[m].Start()
	}
	healed := testkit.Now()
	now := c.WaitMaster(harness.Timeout)
	t.Logf("%s (master %s): %s is master %v after healing", p.name, c.Nodes[m].ID, c.Nodes[now].ID, (testkit.Now() - healed).Round(time.Millisecond))
	testkit.Pause(t.Context(), harness.Pick(200*time.Millisecond, time.Second))
}

// partitionNemesis returns a nemesis that works through the partitions list, injecting a third of
// the faults on each call.
func partitionNemesis(t testing.TB, c *testkit.Cluster, n *testkit.Network) func() {
	t.Helper()
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	next := 0
	return func() {
		for range len(partitions) / 3 {
			partitions[next%len(partitions)].inject(t, c, n, random)
			next++
		}
	}
}

// P2, P3: histories of GET, SET and INCR on a few keys are linearizable under every kind of
// partition between nodes. Clients can reach all nodes throughout.
func TestLinearizableUnderPartitions(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	c, n := startNetworked(t, testkit.ClusterOptions{})
	workload.CheckLinearizable(t, c, partitionNemesis(t, c, n))
}

// P2, P5: histories are also linearizable under partitions when clients use forwarding replicas. In
// addition, one client per node increments a counter. The counter must grow once per acknowledged
// increment, at most once per increment in doubt, and never for a rejected one.
func TestForwardedHistoriesAreLinearizableUnderPartitions(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	c, n := startNetworked(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	stop := make(chan struct{})
	var wait sync.WaitGroup
	var counters []*workload.Counter
	for i, node := range c.Nodes {
		k := &workload.Counter{Key: fmt.Sprintf("counter:%d", i)}
		counters = append(counters, k)
		wait.Go(func() { k.Run(t, &harness.NodeClient{Addr: node.Addr()}, stop) })
	}
	nemesis := partitionNemesis(t, c, n)
	workload.CheckLinearizableWith(t, c, nemesis, func(i int) workload.Client { return &harness.NodeClient{Addr: c.Nodes[i%len(c.Nodes)].Addr()} })
	close(stop)
	wait.Wait()
	m := harness.NewRetryClient(t, c)
	for i, k := range counters {
		value := m.MustDo(t, "GET", k.Key).Int()
		t.Logf("via %s: %d increments acknowledged, %d in doubt, %d rejected; counter = %d", c.Nodes[i].ID, k.Done, k.Unknown, k.Rejected, value)
		if value < k.Done || value > k.Done+k.Unknown || k.Done == 0 {
			t.Errorf("counter = %d after %d acknowledged increments and %d in doubt", value, k.Done, k.Unknown)
		}
	}
}

// P1, P8: no acknowledged write is lost when the master is partitioned from its peers, or from both
// its peers and its clients. A client that retries immediately can write again within 700 ms at the
// median, 1.2 s at p95 and 2 s at worst. The same holds for clients of a forwarding replica.
func TestPartitionedMasterIsReplaced(t *testing.T) {
	if !harness.Sandbox(t) {
		return
	}
	c, n := startNetworked(t, testkit.ClusterOptions{})
	// Short runs have few rounds and a busier machine.
	slack := harness.Pick(300*time.Millisecond, 0)
	measureGaps(t, harness.Pick(4, 28), slack, func(round int) time.Duration {
		old := c.WaitHealthy(harness.Timeout)
		forward := round%4 == 3
		for _, node := range c.Nodes {
			testkit.MustDial(t, node.Addr()).MustDo(t, "CONFIG", "SET", "replica-mode", map[bool]string{false: "redis", true: "forward"}[forward])
		}
		cut := n.Isolate(old)
		clients := func(int) workload.Client { return testkit.NewSentinelClient(c.Sentinels(), time.Second) }
		switch {
		case forward:
			clients = func(i int) workload.Client { return &harness.NodeClient{Addr: c.Nodes[(old+1+i%2)%3].Addr()} }
		case round%2 == 1: // clients cannot reach the master either, and time out
			cut = append(cut, testkit.BothWays(testkit.Outside, old)...)
			clients = func(int) workload.Client { return testkit.NewSentinelClient(c.Sentinels(), 250*time.Millisecond) }
		}
		ws := workload.StartWritersWith(t, 16, fmt.Sprintf("cut%d", round), clients)
		testkit.Pause(t.Context(), 400*time.Millisecond)
		at := testkit.Now()
		n.MustSet(cut...)
		harness.WaitNewMaster(t, c, old)
		testkit.Pause(t.Context(), 700*time.Millisecond)
		ws.Stop()
		_, worst := ws.Gaps(at)
		n.MustSet()
		healed := testkit.Now()
		c.WaitHealthy(harness.Timeout)
		t.Logf("round %d (forward: %t): worst gap of 16 clients %v; healthy %v after healing; %d writes acknowledged", round, forward,
			worst.Round(time.Millisecond), (testkit.Now() - healed).Round(time.Millisecond), ws.Acknowledged())
		ws.Verify(t, harness.MasterClient{Cluster: c})
		harness.DoOnMaster(t, c, "FLUSHALL")
		if t.Failed() || worst > 2*time.Second {
			t.Logf("errors: %v", ws.Failures())
		}
		return worst
	})
}

// P8: if the network drops the master's large packets, its heartbeats arrive but its entries do
// not. Another node then becomes master and accepts the write.
func TestMasterThatCannotReplicateIsReplaced(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	c, n := startNetworked(t, testkit.ClusterOptions{})
	old := c.WaitHealthy(harness.Timeout)
	client, moving := testkit.MustDial(t, c.Nodes[old].Addr()), testkit.MustDial(t, c.Nodes[old].Addr())
	lost := n.Isolate(old)
	for i := range lost {
		lost[i].LargerThan = 1200
	}
	n.MustSet(lost...)
	start := testkit.Now()
	value := strings.Repeat("v", 5000)
	if err := client.Send("SET", "large", value); err != nil {
		t.Fatal(err)
	}
	if err := moving.Send("RAFT", "TRANSFER"); err != nil {
		t.Fatal(err)
	}
	harness.NewRetryClient(t, c).MustDo(t, "SET", "large", value)
	t.Logf("written after %v", (testkit.Now() - start).Round(time.Millisecond))
	if now := c.WaitMaster(harness.Timeout); now == old {
		t.Error("node is still master although it cannot replicate")
	}
	for what, conn := range map[string]*testkit.Client{"SET": client, "RAFT TRANSFER": moving} {
		r, err := conn.ReadWithin(20 * time.Second)
		t.Logf("%s on the old master: %v, %v", what, r, err)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s received no reply", what)
		}
	}
	n.MustSet()
	c.WaitHealthy(harness.Timeout)
}
