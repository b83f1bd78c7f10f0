package failover_test

import (
	"context"
	"errors"
	"fmt"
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

// handoverGap returns the maximum time that a handover may stall all clients. The limit is higher
// in short runs because the machine may be busy.
func handoverGap() time.Duration { return harness.Pick(500*time.Millisecond, 150*time.Millisecond) }

// runHandoverTest calls run while workers increment counters. It allows several attempts, because
// commands can fail for two reasons that depend on scheduling: an unexpected election, and a
// transaction that is sent just as its idle connection is closed. A lost increment always fails the
// test. So does a duplicated increment or a stale read, unless there was an unexpected election or
// a slow handover.
func runHandoverTest(t *testing.T, run func(t testing.TB, c *testkit.Cluster, j *counterLoad)) {
	t.Helper()
	test := t
	testkit.Retry(t, 4, func(t testing.TB) {
		c := testkit.StartCluster(t, testkit.ClusterOptions{})
		term := harness.MasterTerm(t, c.Nodes[c.WaitHealthy(harness.Timeout)])
		j := startCounterLoad(t, test, c, 8)
		run(t, c, j)
		j.finish()
		now := harness.MasterTerm(t, c.Nodes[c.WaitMaster(harness.Timeout)])
		t.Logf("term changed from %d to %d with %d handovers", term, now, j.planned)
		if now != term+j.planned || j.slow {
			j.verify(t, t, c)
			return
		}
		j.verify(t, test, c)
	})
}

// P8: when the master receives SIGTERM under load, the go-redis failover client with default
// retries sees no errors, and no command is executed twice.
func TestStoppedMasterHandsOver(t *testing.T) {
	runHandoverTest(t, func(t testing.TB, c *testkit.Cluster, j *counterLoad) {
		for range harness.Pick(3, 10) {
			j.checkGap(t, func() time.Duration { return j.restartMaster(t, c) })
		}
		c.WaitHealthy(harness.Timeout)
	})
}

// restartMaster stops the master, restarts it after the handover, and returns the longest gap
// between replies.
func (j *counterLoad) restartMaster(t testing.TB, c *testkit.Cluster) time.Duration {
	t.Helper()
	old := c.WaitHealthy(harness.Timeout)
	j.waitProgress(t)
	at, before := testkit.Now(), c.Nodes[old].LogLines("handed over")
	if code := c.Nodes[old].Term(15 * time.Second); code != 0 {
		t.Errorf("old master exited with code %d", code)
	}
	exited := testkit.Now()
	j.waitProgress(t)
	if next := c.WaitMaster(harness.Timeout); next == old {
		t.Error("master did not change")
	}
	if c.Nodes[old].LogLines("handed over") == before {
		t.Error("no handover was logged")
	}
	gap := j.gap(at)
	t.Logf("stopped after %v, longest gap %v, slowest command %v",
		(exited - at).Round(time.Millisecond), gap.Round(time.Millisecond), j.slowest(at).Round(time.Millisecond))
	c.Nodes[old].Start()
	return gap
}

// P8: SENTINEL FAILOVER (sent to any node) and FAILOVER TO both trigger a handover in which no
// command fails or is duplicated. The old master becomes a replica.
func TestFailoverCommandsHandOver(t *testing.T) {
	runHandoverTest(t, func(t testing.TB, c *testkit.Cluster, j *counterLoad) {
		for round := range harness.Pick(3, 6) {
			j.checkGap(t, func() time.Duration { return j.failover(t, c, round%3) })
		}
		c.WaitHealthy(harness.Timeout)
	})
}

// failover changes the master and returns the longest gap between replies. The command argument
// selects which failover command is sent.
func (j *counterLoad) failover(t testing.TB, c *testkit.Cluster, command int) time.Duration {
	t.Helper()
	old := c.WaitHealthy(harness.Timeout)
	target := (old + 1) % len(c.Nodes)
	if command != 0 {
		target = -1
	}
	return j.changeMaster(t, c, old, target, func() {
		switch command {
		case 0:
			testkit.MustDial(t, c.Nodes[old].Addr()).MustDo(t, "FAILOVER", "TO", "127.0.0.1", strconv.Itoa(c.Nodes[target].Port))
		case 1:
			testkit.MustDial(t, c.Nodes[(old+1)%len(c.Nodes)].SentinelAddr()).MustDo(t, "SENTINEL", "FAILOVER", testkit.MasterName)
		default:
			testkit.MustDial(t, c.Nodes[old].SentinelAddr()).MustDo(t, "SENTINEL", "FAILOVER", testkit.MasterName)
		}
	})
}

// P8: RAFT TRANSFER hands over to each node in turn, and no command fails or is duplicated. The
// target is already master when the reply arrives.
func TestTransferToEachNode(t *testing.T) {
	runHandoverTest(t, func(t testing.TB, c *testkit.Cluster, j *counterLoad) {
		for range harness.Pick(4, 6) {
			j.checkGap(t, func() time.Duration {
				old := c.WaitHealthy(harness.Timeout)
				target := (old + 1) % len(c.Nodes)
				return j.changeMaster(t, c, old, target, func() {
					testkit.MustDial(t, c.Nodes[old].Addr()).MustDo(t, "RAFT", "TRANSFER", c.Nodes[target].ID)
					if role, err := testkit.Role(c.Nodes[target].Addr()); err != nil || role != "master" {
						t.Errorf("%v: role of the target after RAFT TRANSFER = %s", err, role)
					}
				})
			})
		}
		c.WaitHealthy(harness.Timeout)
	})
}

// P8: a handover to a hung node is aborted, and no command fails. If the node hangs just as it
// starts its election, clients stall for as long as they would after a crash.
func TestHandoverToAHungNodeIsAborted(t *testing.T) {
	runHandoverTest(t, func(t testing.TB, c *testkit.Cluster, j *counterLoad) {
		old := c.WaitHealthy(harness.Timeout)
		j.waitProgress(t)
		m := testkit.MustDial(t, c.Nodes[old].Addr())
		target := c.Nodes[(old+1)%len(c.Nodes)]
		at := testkit.Now()
		target.Signal(syscall.SIGSTOP)
		defer target.Signal(syscall.SIGCONT)
		if r, err := m.Do("RAFT", "TRANSFER", target.ID); err == nil {
			t.Errorf("RAFT TRANSFER to a hung node = %v, want an error", r)
		} else {
			t.Logf("after %v: %v", (testkit.Now() - at).Round(time.Millisecond), err)
		}
		j.waitProgress(t)
		if gap := j.gap(at); gap > 2*time.Second {
			t.Errorf("no replies for %v", gap)
		}
		target.Signal(syscall.SIGCONT)
		c.WaitHealthy(harness.Timeout)
	})
}

// P8: when the master is told to remove itself from the cluster, it hands over, replies once the
// removal is complete, and exits.
func TestRemovedMasterHandsOver(t *testing.T) {
	runHandoverTest(t, func(t testing.TB, c *testkit.Cluster, j *counterLoad) {
		old := c.WaitHealthy(harness.Timeout)
		node := c.Nodes[old]
		j.planned++
		gap := j.changeMaster(t, c, old, -1, func() {
			testkit.MustDial(t, node.Addr()).MustDo(t, "RAFT", "REMOVE", node.ID)
		})
		if j.slow = gap > handoverGap(); j.slow {
			t.Errorf("no replies for %v, want at most %v", gap, handoverGap())
		}
		if code := node.WaitExit(30 * time.Second); code <= 0 {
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
	})
}

// checkGap calls handOver, which returns the longest gap between replies, and checks that gap.
// Short runs allow three attempts because the machine may be busy.
func (j *counterLoad) checkGap(t testing.TB, handOver func() time.Duration) {
	t.Helper()
	for left := harness.Pick(2, 0); ; left-- {
		j.planned++
		gap := handOver()
		switch {
		case gap <= handoverGap():
			return
		case left == 0:
			t.Errorf("no replies for %v, want at most %v", gap, handoverGap())
			return
		}
		j.slow = true
		t.Logf("no replies for %v; retrying", gap)
	}
}

// changeMaster calls trigger under load and returns the longest gap between replies. target is the
// index of the expected new master, or -1 to accept any node but the old master.
func (j *counterLoad) changeMaster(t testing.TB, c *testkit.Cluster, old, target int, trigger func()) time.Duration {
	t.Helper()
	j.waitProgress(t)
	at := testkit.Now()
	trigger()
	testkit.Eventually(t, 15*time.Second, "a new master", func() error {
		next, err := c.FindMaster()
		return errors.Join(err, testkit.Check(err != nil || next != old && (target < 0 || next == target), "%d is master", next))
	})
	j.waitProgress(t)
	gap := j.gap(at)
	t.Logf("longest gap %v, slowest command %v", gap.Round(time.Millisecond), j.slowest(at).Round(time.Millisecond))
	return gap
}

// counterLoad runs workers on a go-redis failover client. Each worker increments its own key, both
// directly and in transactions, and reads it back.
type counterLoad struct {
	test   testing.TB // lost increments are reported here, so that a retry cannot mask them
	client *redis.Client
	stop   atomic.Bool
	wait   sync.WaitGroup
	total  atomic.Int64

	mu      sync.Mutex
	errs    []string
	wrong   []string        // duplicated increments and stale reads
	done    []time.Duration // reply times
	took    []time.Duration // latency of each reply; parallel to done
	counts  map[string]int64
	inDoubt map[string]bool // keys for which a command failed

	planned int  // number of handovers requested
	slow    bool // a handover exceeded handoverGap
}

func startCounterLoad(t, test testing.TB, c *testkit.Cluster, workers int) *counterLoad {
	t.Helper()
	j := &counterLoad{test: test, counts: map[string]int64{}, inDoubt: map[string]bool{}}
	j.client = redis.NewFailoverClient(&redis.FailoverOptions{MasterName: testkit.MasterName, SentinelAddrs: c.Sentinels()})
	for i := range workers {
		j.wait.Go(func() { j.work(fmt.Sprintf("count:%d", i)) })
	}
	t.Cleanup(func() {
		j.finish()
		_ = j.client.Close()
	})
	return j
}

// finish stops the workers and waits for them to exit.
func (j *counterLoad) finish() {
	j.stop.Store(true)
	j.wait.Wait()
}

func (j *counterLoad) work(key string) {
	var count int64
	doubt := false
	for n := 0; !j.stop.Load(); n++ {
		start := testkit.Now()
		want, next, err := j.step(key, n, count)
		j.recordReply(start, err)
		low := err == nil && next < want || errors.Is(err, redis.Nil) && count > 0
		text := fmt.Sprintf("step %d of %s got %d, want %d", n%4, key, next, want)
		switch {
		case low && n%4 == readStep:
			j.recordWrong(text)
		case low:
			j.test.Errorf("lost: %s", text)
		case err == nil && next > want && !doubt:
			j.recordWrong(text)
		}
		if err == nil {
			count = next
		}
		doubt = doubt || err != nil // a failed command may still be executed later
		time.Sleep(time.Millisecond)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.counts[key], j.inDoubt[key] = count, doubt
}

// recordWrong records an unexpected counter value.
func (j *counterLoad) recordWrong(text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.wrong = append(j.wrong, text)
}

// readStep is the position of the read in the four-step cycle.
const readStep = 2

// step runs one command and returns the expected and actual counter values.
func (j *counterLoad) step(key string, n int, count int64) (want, next int64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	want = count
	switch n % 4 {
	case 0, 1:
		want++
		next, err = j.client.Incr(ctx, key).Result()
	case readStep:
		next, err = j.client.Get(ctx, key).Int64()
	default:
		want++
		var incr *redis.IntCmd
		_, err = j.client.TxPipelined(ctx, func(p redis.Pipeliner) error {
			incr = p.Incr(ctx, key)
			p.Get(ctx, key)
			return nil
		})
		next = incr.Val()
	}
	if err != nil {
		err = fmt.Errorf("step %d of %s: %w", n%4, key, err)
	}
	return want, next, err
}

func (j *counterLoad) recordReply(start time.Duration, err error) {
	at := testkit.Now()
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		j.errs = append(j.errs, err.Error())
		return
	}
	j.done, j.took = append(j.done, at), append(j.took, at-start)
	j.total.Add(1)
}

// waitProgress waits until the workers have completed 300 more commands.
func (j *counterLoad) waitProgress(t testing.TB) {
	t.Helper()
	from := j.total.Load()
	testkit.Eventually(t, 20*time.Second, "the workers make progress", func() error {
		return testkit.Check(j.total.Load() > from+300, "%d of 300 commands", j.total.Load()-from)
	})
}

// gap returns the longest interval without a reply since the given time.
func (j *counterLoad) gap(at time.Duration) time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	slices.Sort(j.done)
	var longest time.Duration
	last := at
	for _, d := range j.done {
		if d > at {
			longest, last = max(longest, d-last), d
		}
	}
	return longest
}

// slowest returns the highest latency among the commands that completed after the given time.
func (j *counterLoad) slowest(at time.Duration) (longest time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, d := range j.took[len(j.took)-min(len(j.took), j.since(at)):] {
		longest = max(longest, d)
	}
	return longest
}

// since returns the number of replies received after the given time.
func (j *counterLoad) since(at time.Duration) (n int) {
	for _, d := range j.done {
		if d > at {
			n++
		}
	}
	return n
}

// verify checks that no command failed and that every counter has the value its worker expects. It
// reports wrong values to the parent test. Call it after finish.
func (j *counterLoad) verify(t, test testing.TB, c *testkit.Cluster) {
	t.Helper()
	t.Logf("%d commands succeeded, %d failed", j.total.Load(), len(j.errs))
	for _, e := range j.errs[:min(len(j.errs), 10)] {
		t.Errorf("a command failed: %s", e)
	}
	for key, count := range j.counts {
		got := harness.DoOnMaster(t, c, "GET", key).Int()
		if got < count {
			j.test.Errorf("lost: %s is %d, want %d", key, got, count)
		} else if got > count && !j.inDoubt[key] {
			j.recordWrong(fmt.Sprintf("%s is %d, want %d", key, got, count))
		}
	}
	for _, text := range j.wrong[:min(len(j.wrong), 10)] {
		test.Errorf("wrong counter value: %s", text)
	}
}
