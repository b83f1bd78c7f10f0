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

// networked starts a cluster on a network that can be cut. It needs a sandbox.
func networked(t testing.TB, opts testkit.ClusterOptions) (*testkit.Cluster, *testkit.Network) {
	t.Helper()
	opts.Network = testkit.NewNetwork(t, 3)
	return harness.StartCluster(t, opts), opts.Network
}

// partition is a way in which the network between the master and the two other nodes fails.
type partition struct {
	name  string
	paths func(n *testkit.Network, master, one, two int) []testkit.Path
	kill  bool // the master is killed at the same time
	flap  bool // the network fails and recovers repeatedly
}

// partitions are all the ways in which a network of three nodes fails.
var partitions = []partition{
	{name: "master alone", paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Alone(m) }},
	{name: "replica alone", paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Alone(a) }},
	{name: "master mute", paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Mute(m) }},
	{name: "master deaf", paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Deaf(m) }},
	{name: "master alone, flapping", flap: true, paths: func(n *testkit.Network, m, _, _ int) []testkit.Path { return n.Alone(m) }},
	{name: "a replica between master and replica", paths: func(_ *testkit.Network, m, _, b int) []testkit.Path { return testkit.BothWays(m, b) }},
	{name: "the master between the replicas", paths: func(_ *testkit.Network, _, a, b int) []testkit.Path { return testkit.BothWays(a, b) }},
	{name: "replica mute", paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Mute(a) }},
	{name: "replica deaf", paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Deaf(a) }},
	{name: "replica alone, master killed", kill: true, paths: func(n *testkit.Network, _, a, _ int) []testkit.Path { return n.Alone(a) }},
	{name: "a circle", paths: func(_ *testkit.Network, m, a, b int) []testkit.Path {
		return []testkit.Path{{From: m, To: a}, {From: a, To: b}, {From: b, To: m}}
	}},
	{name: "loss", paths: func(n *testkit.Network, _, _, _ int) []testkit.Path { return n.Lossy(30) }},
}

// strike makes the network fail for a while, and then work for a while.
func (p partition) strike(t testing.TB, c *testkit.Cluster, n *testkit.Network, random *rand.Rand) {
	t.Helper()
	m := c.WaitMaster(harness.Timeout)
	a, b := (m+1)%3, (m+2)%3
	if random.IntN(2) == 1 {
		a, b = b, a
	}
	cut, began := p.paths(n, m, a, b), testkit.Now()
	n.MustSet(cut...)
	if p.kill {
		c.Nodes[m].Kill9()
	}
	for testkit.Now()-began < harness.Pick(600*time.Millisecond, 1500*time.Millisecond) {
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
	t.Logf("%s (master %s): %s is master %v after the end", p.name, c.Nodes[m].ID, c.Nodes[now].ID, (testkit.Now() - healed).Round(time.Millisecond))
	testkit.Pause(t.Context(), harness.Pick(200*time.Millisecond, time.Second))
}

// struck returns a nemesis that uses the next third of the partitions each time.
func struck(t testing.TB, c *testkit.Cluster, n *testkit.Network) func() {
	t.Helper()
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	next := 0
	return func() {
		for range len(partitions) / 3 {
			partitions[next%len(partitions)].strike(t, c, n, random)
			next++
		}
	}
}

// P2, P3: histories of GET, SET and INCR on a few keys are linearizable while the network between
// the nodes fails in every way and clients still reach all nodes.
func TestLinearizableUnderPartitions(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	c, n := networked(t, testkit.ClusterOptions{})
	workload.CheckLinearizable(t, c, struck(t, c, n))
}

// P2, P5: so are histories of plain clients of all three nodes, which forward to the master. Beside
// them, other clients increment one counter each. A counter is incremented once for each reply, at
// most once for each unknown outcome, and not for a refusal.
func TestForwardedHistoriesAreLinearizableUnderPartitions(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	c, n := networked(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	stop := make(chan struct{})
	var wait sync.WaitGroup
	var counters []*workload.Counter
	for i, node := range c.Nodes {
		k := &workload.Counter{Key: fmt.Sprintf("counter:%d", i)}
		counters = append(counters, k)
		wait.Go(func() { k.Run(t, &harness.NodeClient{Addr: node.Addr()}, stop) })
	}
	strikes := struck(t, c, n)
	workload.CheckLinearizableWith(t, c, strikes, func(i int) workload.Client { return &harness.NodeClient{Addr: c.Nodes[i%len(c.Nodes)].Addr()} })
	close(stop)
	wait.Wait()
	m := harness.NewRetryClient(t, c)
	for i, k := range counters {
		value := m.MustDo(t, "GET", k.Key).Int()
		t.Logf("through %s: %d increments acknowledged, %d unknown, %d refused; the counter is %d", c.Nodes[i].ID, k.Done, k.Unknown, k.Refused, value)
		if value < k.Done || value > k.Done+k.Unknown || k.Done == 0 {
			t.Errorf("the counter is %d after %d acknowledged increments and %d unknown", value, k.Done, k.Unknown)
		}
	}
}

// P1, P8: when the master is cut off from the other nodes, or from its clients too, no acknowledged
// write is lost. A client that retries at once can write again after at most 700 ms in the median,
// 1.2 s in 95 % of the cases, and 2 s always. So can a plain client of another node.
func TestPartitionedMasterIsReplaced(t *testing.T) {
	if !harness.Sandbox(t) {
		return
	}
	c, n := networked(t, testkit.ClusterOptions{})
	slack := harness.Pick(300*time.Millisecond, 0) // few rounds, beside other tests
	gapsOf(t, harness.Pick(4, 28), slack, func(round int) time.Duration {
		old := c.WaitWhole(harness.Timeout)
		forward := round%4 == 3
		for _, node := range c.Nodes {
			testkit.MustDial(t, node.Addr()).MustDo(t, "CONFIG", "SET", "replica-mode", map[bool]string{false: "redis", true: "forward"}[forward])
		}
		cut := n.Alone(old)
		clients := func(int) workload.Client { return testkit.NewFollower(c.Sentinels(), time.Second) }
		switch {
		case forward:
			clients = func(i int) workload.Client { return &harness.NodeClient{Addr: c.Nodes[(old+1+i%2)%3].Addr()} }
		case round%2 == 1: // clients of the master learn nothing but that no answer comes
			cut = append(cut, testkit.BothWays(testkit.Outside, old)...)
			clients = func(int) workload.Client { return testkit.NewFollower(c.Sentinels(), 250*time.Millisecond) }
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
		c.WaitWhole(harness.Timeout)
		t.Logf("round %d (forward: %t): worst of 16 clients %v; whole %v after the end; %d writes acknowledged", round, forward,
			worst.Round(time.Millisecond), (testkit.Now() - healed).Round(time.Millisecond), ws.Acknowledged())
		ws.Verify(t, harness.MasterClient{Cluster: c})
		harness.DoOnMaster(t, c, "FLUSHALL")
		if t.Failed() || worst > 2*time.Second {
			t.Logf("errors met: %v", ws.Failures())
		}
		return worst
	})
}

// P8: if the network loses the large packets of the master, its heartbeats arrive but its entries
// do not. Then another node becomes master and accepts the write.
func TestMasterWhoseEntriesAreLostIsReplaced(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	c, n := networked(t, testkit.ClusterOptions{})
	old := c.WaitWhole(harness.Timeout)
	client, moving := testkit.MustDial(t, c.Nodes[old].Addr()), testkit.MustDial(t, c.Nodes[old].Addr())
	lost := n.Alone(old)
	for i := range lost {
		lost[i].Above = 1200
	}
	n.MustSet(lost...)
	began := testkit.Now()
	value := strings.Repeat("v", 5000)
	if err := client.Send("SET", "large", value); err != nil {
		t.Fatal(err)
	}
	if err := moving.Send("RAFT", "TRANSFER"); err != nil {
		t.Fatal(err)
	}
	harness.NewRetryClient(t, c).MustDo(t, "SET", "large", value)
	t.Logf("written after %v", (testkit.Now() - began).Round(time.Millisecond))
	if now := c.WaitMaster(harness.Timeout); now == old {
		t.Error("the master that cannot replicate is master still")
	}
	for what, asked := range map[string]*testkit.Client{"SET": client, "RAFT TRANSFER": moving} {
		r, err := asked.ReadWithin(20 * time.Second)
		t.Logf("%s on the old master: %v, %v", what, r, err)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s is not answered", what)
		}
	}
	n.MustSet()
	c.WaitWhole(harness.Timeout)
}
