package failover_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// When replica-mode is set to "forward", a replica gives the same replies as the master in RESP2
// and RESP3, except for commands about the node itself.
func TestForwardedScripts(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--enable-debug-command", "yes", "--replica-mode", "forward"}})
	replica := func() string { return c.Nodes[(c.WaitHealthy(harness.Timeout)+1)%len(c.Nodes)].Addr() }
	// Skip these scripts, because replies such as ROLE and HELLO depend on the node's role.
	nodeSpecific := []string{"server", "failover", "auth", "raft", "replication", "import", "standby"}
	// Also skip the tracking scripts. A replica sends invalidations when it applies a change, which
	// may be after the reply, and it cannot tell which client made the change.
	nodeSpecific = append(nodeSpecific, "tracking2", "tracking3", "tracking_noloop")
	for _, path := range differential.ScriptPaths(t) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(nodeSpecific, s.Name) {
			continue
		}
		for _, proto := range []int{2, 3} {
			if s.Proto == 0 || s.Proto == proto {
				t.Run(fmt.Sprintf("%s/%d", s.Name, proto), func(t *testing.T) {
					differential.RunScript(t, s, replica, script.Options{Proto: proto})
				})
			}
		}
	}
}

// P2, P5: when non-Sentinel clients use all three nodes, their histories are linearizable across
// master crashes and handovers.
func TestForwardedHistoriesAreLinearizable(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	round := 0
	nemesis := func() {
		node := c.Nodes[c.WaitHealthy(harness.Timeout)]
		if round++; round%3 == 0 {
			node.Kill9()
			time.Sleep(1500 * time.Millisecond)
			node.Start()
			time.Sleep(1500 * time.Millisecond)
			return
		}
		if round%3 == 1 {
			harness.RetryWhileMaster(t, c, node, func() error {
				_, err := harness.Query(node, "FAILOVER")
				return err
			})
		} else {
			node.Term(20 * time.Second)
			node.Start()
		}
		time.Sleep(1500 * time.Millisecond)
	}
	workload.CheckLinearizableWith(t, c, nemesis, func(i int) workload.Client { return &harness.NodeClient{Addr: c.Nodes[i%len(c.Nodes)].Addr()} })
}

// P5, P8: clients of the forwarding replicas see no errors during a handover.
func TestHandoverUnderForwardedLoad(t *testing.T) {
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) { handoverUnderForwardedLoad(t, try) })
}

// handoverUnderForwardedLoad reports lost or duplicated increments to strict. Other failures go to
// t and may be retried, because an unexpected election also makes commands fail.
func handoverUnderForwardedLoad(strict, t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	old := c.WaitHealthy(harness.Timeout)
	stop := make(chan struct{})
	var wait sync.WaitGroup
	var failed sync.Map
	for i, n := range c.Nodes {
		if i == old {
			continue
		}
		for k := range 4 {
			wait.Go(func() {
				p := &harness.NodeClient{Addr: n.Addr()}
				defer p.Close()
				key := fmt.Sprintf("forwarded:%d:%d", i, k)
				for want := int64(1); ; want++ {
					select {
					case <-stop:
						return
					case <-time.After(2 * time.Millisecond):
					}
					r, _, err := p.Do("INCR", key)
					if err == nil && r.Int() != want {
						strict.Errorf("%s: %v, want %d", key, r, want)
					}
					if err != nil || r.Int() != want {
						failed.Store(key, fmt.Sprintf("%v, %v, want %d", r, err, want))
						return
					}
				}
			})
		}
	}
	end := sync.OnceFunc(func() {
		close(stop)
		wait.Wait()
	})
	t.Cleanup(end)
	time.Sleep(300 * time.Millisecond)
	testkit.MustDial(t, c.Nodes[old].Addr()).MustDo(t, "FAILOVER")
	testkit.Eventually(t, harness.Timeout, "a new master", func() error {
		next, err := c.FindMaster()
		return errors.Join(err, testkit.Check(next != old, "master has not changed"))
	})
	time.Sleep(500 * time.Millisecond)
	end()
	failed.Range(func(key, what any) bool {
		t.Errorf("%v: %v", key, what)
		return true
	})
}

// On a forwarding replica, WAIT returns how many of the master's replicas have received the
// connection's writes.
func TestForwardedWait(t *testing.T) {
	testkit.Retry(t, harness.Attempts(), checkForwardedWait)
}

func checkForwardedWait(t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	old := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(old+1)%3].Addr())
	for range 20 {
		r.MustDo(t, "SET", "k", "v")
		if n := r.MustDo(t, "WAIT", "2", "10000"); n.Int() != 2 {
			t.Fatalf("WAIT = %v, want 2", n)
		}
	}
	if role := r.MustDo(t, "ROLE"); string(role.Elems[0].Text) != "slave" {
		t.Errorf("ROLE = %v", role)
	}
	c.Nodes[(old+2)%3].Kill9()
	r.MustDo(t, "SET", "k", "w")
	testkit.Eventually(t, harness.Timeout, "WAIT counts the remaining replica", func() error {
		n, err := r.Do("WAIT", "2", "300")
		return errors.Join(err, testkit.Check(n.Int() == 1, "got %v", n))
	})
}

// A replica forwards large values and long pipelines completely and in order.
func TestForwardedLargeValuesAndPipelines(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	try := 0
	testkit.Retry(t, harness.Attempts(), func(once testing.TB) {
		try++
		checkLargeRequests(t, once, testkit.MustDial(once, c.Nodes[(c.WaitHealthy(harness.Timeout)+1)%3].Addr()), try)
	})
}

// checkLargeRequests reports wrong replies to strict. Errors go to t instead, because an election
// may cause them.
func checkLargeRequests(strict, t testing.TB, r *testkit.Client, try int) {
	t.Helper()
	big := strings.Repeat("x", harness.Pick(3, 20)<<20)
	r.MustDo(t, "SET", "big", big)
	if got := r.MustDo(t, "GETEX", "big", "PERSIST"); string(got.Text) != big {
		strict.Errorf("wrote %d bytes, read back %d", len(big), len(got.Text))
	}
	var commands [][]string
	for i := range 5000 {
		key := fmt.Sprintf("many:%d:%d", try, i%7)
		commands = append(commands, []string{"INCR", key}, []string{"GET", key})
	}
	replies, err := r.Pipeline(commands...)
	for i, reply := range replies {
		if err := reply.Err(); err != nil {
			t.Fatalf("reply %d is %v", i, err) // later replies depend on this one
		}
		if want := int64(i/14 + 1); reply.Int() != want {
			strict.Fatalf("reply %d is %v, want %d", i, reply, want)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// P1, P5: forwarded commands are subject to the master's disk space checks. While space is low,
// writes are rejected and reads are served, including in transactions.
func TestForwardedWritesWithLowDisk(t *testing.T) {
	testkit.Retry(t, harness.Attempts(), checkForwardedLowDisk) // retry if the master changes
}

func checkForwardedLowDisk(t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}, Args: []string{"--replica-mode", "forward"}})
	lead := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(lead+1)%3].Addr())
	r.MustDo(t, "SET", "kept", "value")
	harness.SetFreeSpace(t, harness.CriticalSpace, c.Nodes[lead])
	harness.WaitWritesRejected(t, c)
	for _, write := range [][]string{{"SET", "k", "v"}, {"DEL", "kept"}} {
		if _, err := r.Do(write...); err == nil || !strings.HasPrefix(err.Error(), harness.DiskFullPrefix) {
			t.Errorf("%s: %v", write[0], err)
		}
	}
	if got := r.MustDo(t, "GET", "kept"); string(got.Text) != "value" {
		t.Errorf("GET = %s", got.Text)
	}
	replies, err := r.Pipeline([]string{"MULTI"}, []string{"GET", "kept"}, []string{"GET", "none"}, []string{"EXEC"})
	if err != nil || len(replies[3].Elems) != 2 || string(replies[3].Elems[0].Text) != "value" || !replies[3].Elems[1].Null {
		t.Errorf("read-only transaction: %v, %v", replies, err)
	}
	replies, err = r.Pipeline([]string{"MULTI"}, []string{"SET", "none", "v"}, []string{"EXEC"}, []string{"GET", "none"})
	if err != nil || !strings.HasPrefix(string(replies[2].Text), "EXECABORT") || !replies[3].Null {
		t.Errorf("write transaction: %v, %v", replies, err)
	}
	harness.SetFreeSpace(t, harness.AmpleSpace, c.Nodes...)
	testkit.Eventually(t, 15*time.Second, "writes are accepted", func() error {
		_, err := r.Do("SET", "k", "v")
		return err
	})
}

// On a forwarding replica, CONFIG SET applies node settings locally and cluster settings on all
// nodes. The replica rejects the same invalid values as the master. If forwarding is off, only the
// master can change cluster settings.
func TestForwardedConfigSet(t *testing.T) {
	testkit.Retry(t, harness.Attempts(), checkForwardedConfig) // retry if the master changes
}

func checkForwardedConfig(t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	lead := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(lead+1)%3].Addr())
	r.MustDo(t, "CONFIG", "SET", "timeout", "77", "proto-max-bulk-len", "2097152")
	for i, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, n.ID+" has the new value", func() error {
			r, err := harness.Query(n, "CONFIG", "GET", "proto-max-bulk-len")
			got := r.Strings()
			return errors.Join(err, testkit.Check(slices.Equal(got, []string{"proto-max-bulk-len", "2097152"}), "got %v", got))
		})
		want := "0"
		if i == (lead+1)%3 {
			want = "77"
		}
		if got := harness.MustQuery(t, n, "CONFIG", "GET", "timeout").Strings(); got[1] != want {
			t.Errorf("%s has timeout %s, want %s", n.ID, got[1], want)
		}
	}
	if got := r.MustDo(t, "CONFIG", "GET", "proto-max-bulk-len").Strings(); got[1] != "2097152" {
		t.Errorf("CONFIG GET on the replica = %v", got)
	}
	// Setting the same value again succeeds.
	r.MustDo(t, "CONFIG", "SET", "proto-max-bulk-len", "2097152")
	at := testkit.MustDial(t, c.Nodes[lead].Addr())
	_, here := r.Do("CONFIG", "SET", "proto-max-bulk-len", "99999999999")
	_, there := at.Do("CONFIG", "SET", "proto-max-bulk-len", "99999999999")
	if here == nil || there == nil || here.Error() != there.Error() {
		t.Errorf("invalid value: got %v on the replica and %v on the master", here, there)
	}
	r.MustDo(t, "CONFIG", "SET", "replica-mode", "redis")
	testkit.Eventually(t, harness.Timeout, "the replica stops forwarding", func() error {
		_, err := r.Do("CONFIG", "SET", "proto-max-bulk-len", "3145728")
		return testkit.Check(err != nil && strings.Contains(err.Error(), "only the master can"), "CONFIG SET: %v", err)
	})
}
