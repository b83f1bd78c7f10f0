package failover_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// A handoverScenario changes the master of a cluster under load.
type handoverScenario func(t testing.TB, c *testkit.Cluster, j *counterLoad)

// runHandovers runs a scenario while workers increment counters, and then verifies the counters.
func runHandovers(t testing.TB, c *testkit.Cluster, run handoverScenario) *counterLoad {
	t.Helper()
	j := startCounterLoad(t, c)
	run(t, c, j)
	c.WaitHealthy(harness.Timeout)
	j.finish()
	j.verify(t, c)
	return j
}

func testHandovers(t *testing.T, run handoverScenario) {
	t.Helper()
	runHandovers(t, harness.StartStableCluster(t, testkit.ClusterOptions{Args: []string{"--handover-hold", "5s"}}), run)
}

// P8: with the default settings, a handover stalls all clients for at most 150 ms and rarely closes
// a connection under a transaction. A handover to a hung node is aborted within 2 s.
func BenchmarkHandover(b *testing.B) {
	const limit = 150 * time.Millisecond
	for _, k := range []struct {
		name  string
		run   handoverScenario
		limit time.Duration
	}{
		{"SIGTERM", restartMasters, limit},
		{"FAILOVER", sendFailovers, limit},
		{"TRANSFER", transferToEachNode, limit},
		{"REMOVE", removeMaster, limit},
		{"hung", transferToHungNode, 2 * time.Second},
	} {
		b.Run(k.name, func(b *testing.B) {
			for b.Loop() {
				j := runHandovers(b, testkit.StartCluster(b, testkit.ClusterOptions{}), k.run)
				harness.CheckLatency(b, "stall", slices.Max(j.gaps), k.limit)
				b.ReportMetric(float64(j.cutOff.Load()), "failed-transactions")
				if n := int(j.cutOff.Load()); n > (len(j.gaps)+1)/2 {
					b.Errorf("%d transactions failed in %d handovers", n, len(j.gaps))
				}
			}
		})
	}
}

// P8: when the master receives SIGTERM under load, the go-redis failover client with default
// retries sees no errors, and no command is executed twice.
func TestStoppedMasterHandsOver(t *testing.T) {
	t.Parallel()
	testHandovers(t, restartMasters)
}

func restartMasters(t testing.TB, c *testkit.Cluster, j *counterLoad) {
	t.Helper()
	for range harness.Pick(2, 10) {
		old := c.WaitHealthy(harness.Timeout)
		n := c.Nodes[old]
		before := n.LogLines("handed over")
		j.changeMaster(t, c, old, -1, func() {
			if code := n.Term(harness.Timeout); code != 0 {
				t.Errorf("old master exited with code %d", code)
			}
		})
		if n.LogLines("handed over") == before {
			t.Error("no handover was logged")
		}
		n.Start()
	}
}

// P8: SENTINEL FAILOVER (sent to any node) and FAILOVER TO both trigger a handover in which no
// command fails or is duplicated. The old master becomes a replica.
func TestFailoverCommandsHandOver(t *testing.T) {
	t.Parallel()
	testHandovers(t, sendFailovers)
}

func sendFailovers(t testing.TB, c *testkit.Cluster, j *counterLoad) {
	t.Helper()
	for round := range harness.Pick(3, 6) {
		old := c.WaitHealthy(harness.Timeout)
		next := (old + 1) % len(c.Nodes)
		addr, args, target := c.Nodes[old].SentinelAddr(), []string{"SENTINEL", "FAILOVER", testkit.MasterName}, -1
		switch round % 3 {
		case 0:
			addr, args, target = c.Nodes[old].Addr(), []string{"FAILOVER", "TO", "127.0.0.1", strconv.Itoa(c.Nodes[next].Port)}, next
		case 1:
			addr = c.Nodes[next].SentinelAddr()
		}
		j.changeMaster(t, c, old, target, func() { testkit.MustDial(t, addr).MustDo(t, args...) })
	}
}

// P8: RAFT TRANSFER hands over to each node in turn, and no command fails or is duplicated. The
// target is already master when the reply arrives.
func TestTransferToEachNode(t *testing.T) {
	t.Parallel()
	testHandovers(t, transferToEachNode)
}

func transferToEachNode(t testing.TB, c *testkit.Cluster, j *counterLoad) {
	t.Helper()
	for range harness.Pick(3, 6) {
		old := c.WaitHealthy(harness.Timeout)
		target := (old + 1) % len(c.Nodes)
		j.changeMaster(t, c, old, target, func() {
			testkit.MustDial(t, c.Nodes[old].Addr()).MustDo(t, "RAFT", "TRANSFER", c.Nodes[target].ID)
			if role := testkit.MustDial(t, c.Nodes[target].Addr()).MustDo(t, "ROLE"); string(role.Elems[0].Text) != "master" {
				t.Errorf("role of the target after RAFT TRANSFER = %s", role)
			}
		})
	}
}

// P8: a handover to a hung node is aborted, and no command fails.
func TestHandoverToAHungNodeIsAborted(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	testHandovers(t, transferToHungNode)
}

func transferToHungNode(t testing.TB, c *testkit.Cluster, j *counterLoad) {
	t.Helper()
	old := c.WaitHealthy(harness.Timeout)
	m, target := testkit.MustDial(t, c.Nodes[old].Addr()), c.Nodes[(old+1)%len(c.Nodes)]
	defer target.Cont()
	j.recordGap(t, func() {
		target.Stop()
		if err := m.Send("RAFT", "TRANSFER", target.ID); err != nil {
			t.Fatal(err)
		}
		// The master waits for the target for 20 election timeouts.
		if r, err := m.ReadWithin(20*harness.StableTimeout + harness.Timeout); r.Err() == nil {
			t.Errorf("RAFT TRANSFER to a hung node = %v, %v; want an error reply", r, err)
		}
	})
}

// P8: when the master is told to remove itself from the cluster, it hands over, replies once the
// removal is complete, and exits.
func TestRemovedMasterHandsOver(t *testing.T) {
	t.Parallel()
	testHandovers(t, removeMaster)
}

func removeMaster(t testing.TB, c *testkit.Cluster, j *counterLoad) {
	t.Helper()
	old := c.WaitHealthy(harness.Timeout)
	node := c.Nodes[old]
	j.changeMaster(t, c, old, -1, func() {
		testkit.MustDial(t, node.Addr()).MustDo(t, "RAFT", "REMOVE", node.ID)
	})
	if code := node.WaitExit(harness.Timeout); code <= 0 {
		t.Errorf("exit code = %d, want > 0", code)
	}
	for _, fields := range []string{"handed over", "removed from its cluster"} {
		if !node.LogContains(fields) {
			t.Errorf("log of the removed node does not contain %q", fields)
		}
	}
	c.Nodes = slices.Delete(slices.Clone(c.Nodes), old, old+1)
	harness.WaitVoters(t, c.Nodes...)
	j.waitProgress(t)
}

// changeMaster calls trigger under load and waits for a new master. target is the index of the
// expected master, or -1 to accept any node but the old master.
func (j *counterLoad) changeMaster(t testing.TB, c *testkit.Cluster, old, target int, trigger func()) {
	t.Helper()
	j.recordGap(t, func() {
		trigger()
		testkit.Eventually(t, harness.Timeout, "a new master", func() error {
			next, err := c.FindMaster()
			return errors.Join(err, testkit.Check(err != nil || next != old && (target < 0 || next == target), "%d is master", next))
		})
	})
}

// counterLoad runs workers on a go-redis failover client. Each worker increments its own key, both
// directly and in transactions, and reads it back. An error or an unexpected value fails the test.
type counterLoad struct {
	client *redis.Client
	finish func()          // stops the workers and waits for them to exit
	counts []int64         // expected value by worker, which owns it until finish returns
	gaps   []time.Duration // results of recordGap

	replies atomic.Int64
	cutOff  atomic.Int64 // transactions whose connection was closed

	mu      sync.Mutex
	last    time.Duration // time of the latest reply
	longest time.Duration // longest interval without a reply
}

func startCounterLoad(t testing.TB, c *testkit.Cluster) *counterLoad {
	t.Helper()
	j := &counterLoad{counts: make([]int64, harness.Pick(4, 8))}
	j.client = redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: testkit.MasterName, SentinelAddrs: c.Sentinels(),
		ReadTimeout: harness.Timeout, // go-redis repeats a command after a timeout
	})
	t.Cleanup(func() { _ = j.client.Close() })
	var workers []func() error
	for i := range j.counts {
		n := -1
		workers = append(workers, func() error {
			n++
			return j.step(i, n%4)
		})
	}
	j.finish = repeatUntilStopped(t, harness.Pick(5*time.Millisecond, time.Millisecond), workers...)
	return j
}

func counterKey(worker int) string { return fmt.Sprint("count:", worker) }

// step runs one command of a worker's four-step cycle and checks the reply.
func (j *counterLoad) step(worker, n int) (err error) {
	ctx, key := context.Background(), counterKey(worker)
	var got int64
	want := j.counts[worker] + 1
	switch n {
	case 0, 1:
		got, err = j.client.Incr(ctx, key).Result()
	case 2:
		want--
		got, err = j.client.Get(ctx, key).Int64()
	default:
		var incr *redis.IntCmd
		_, err = j.client.TxPipelined(ctx, func(p redis.Pipeliner) error {
			incr = p.Incr(ctx, key)
			p.Get(ctx, key)
			return nil
		})
		// A transaction fails if it is sent just as the old master closes an idle connection (ADR
		// 0014). It must not have been executed, which the next step verifies.
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
			j.cutOff.Add(1)
			return nil
		}
		got = incr.Val()
	}
	j.counts[worker] = want
	j.replies.Add(1)
	j.mu.Lock()
	defer j.mu.Unlock()
	now := testkit.Now()
	j.last, j.longest = now, max(j.longest, now-j.last)
	return testkit.Check(err == nil && got == want, "step %d of %s = %d, %v; want %d", n, key, got, err, want)
}

// recordGap calls act while the workers make progress, and records the longest interval without a
// reply.
func (j *counterLoad) recordGap(t testing.TB, act func()) {
	t.Helper()
	j.waitProgress(t)
	j.mu.Lock()
	j.longest = 0
	j.mu.Unlock()
	act()
	j.waitProgress(t)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.gaps = append(j.gaps, j.longest)
}

// waitProgress waits until the workers have completed more commands.
func (j *counterLoad) waitProgress(t testing.TB) {
	t.Helper()
	want := j.replies.Load() + harness.Pick[int64](100, 300)
	testkit.Eventually(t, harness.Timeout, "the workers make progress", func() error {
		return testkit.Check(j.replies.Load() > want, "%d of %d commands", j.replies.Load(), want)
	})
}

// verify checks that every counter has the value that its worker expects. Call it after finish.
func (j *counterLoad) verify(t testing.TB, c *testkit.Cluster) {
	t.Helper()
	t.Logf("%d replies, %d transactions cut off, longest gaps %v", j.replies.Load(), j.cutOff.Load(), j.gaps)
	for i, want := range j.counts {
		if got := harness.DoOnMaster(t, c, "GET", counterKey(i)).Int(); got != want {
			t.Errorf("%s = %d, want %d", counterKey(i), got, want)
		}
	}
	if j.cutOff.Load() > int64(len(j.gaps)*len(j.counts)) {
		t.Error("transactions failed more than once per worker and handover")
	}
}
