package durability_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P8: with one follower suspended, every write waits for the other's disk. If that disk needs 200
// ms for a flush once a second, the master stays master, and its clients get no error. A busy
// machine may cause an election, so the short form may need several attempts, each for a shorter
// time: a flush that causes elections does so within seconds.
func TestSlowFollowerCostsNoLeadership(t *testing.T) {
	test, tries := t, 0
	testkit.Tries(t, harness.Pick(6, 1), func(t testing.TB) {
		tries++
		c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
		lead := c.WaitWhole(harness.Timeout)
		term := harness.MasterTerm(t, c.Nodes[lead])
		stopped, slow := c.Nodes[(lead+1)%3], c.Nodes[(lead+2)%3]
		harness.InjectFaults(t, slow, map[string]any{"store_delay_ms": 200, "store_every_ms": 1000})
		testkit.Eventually(t, 15*time.Second, "the fault", func() error {
			return testkit.Check(slow.LogContains("msg=faults"), "not yet")
		})
		stopped.Stop()

		writeSlowly(t, test, c.Nodes[lead], harness.Pick(6*time.Second/time.Duration(tries), time.Minute))
		if got := harness.MasterTerm(t, c.Nodes[lead]); got != term {
			t.Errorf("term %d after the slow disk, %d before", got, term)
		}
		stopped.Cont()
		harness.InjectFaults(t, slow, nil)
		c.WaitWhole(harness.Timeout)
		if got := harness.MasterTerm(t, c.Nodes[lead]); got != term {
			t.Errorf("term %d after the stopped node's return, %d before", got, term)
		}
	})
}

// writeSlowly increments counters for some time on a master whose follower has a slow disk. It
// reports a wrong count to test.
func writeSlowly(t, test testing.TB, master *testkit.Node, length time.Duration) {
	t.Helper()
	began := testkit.Now()
	var done, delayed atomic.Int64
	var wait sync.WaitGroup
	for i := range 8 {
		client := testkit.MustDial(t, master.Addr())
		wait.Go(func() {
			for n := int64(1); testkit.Now()-began < length; n++ {
				sent := testkit.Now()
				r, err := client.Do("INCR", fmt.Sprintf("slow:%d", i))
				if err != nil {
					t.Errorf("after %v: %v, %v", testkit.Now()-began, r, err)
					return
				}
				if r.Int() != n {
					test.Errorf("after %v: %v, want %d", testkit.Now()-began, r, n)
					return
				}
				if testkit.Now()-sent > 150*time.Millisecond {
					delayed.Add(1)
				}
				done.Add(1)
				testkit.Pause(t.Context(), 5*time.Millisecond)
			}
		})
	}
	wait.Wait()
	t.Logf("%d writes, %d of them held up by the slow disk", done.Load(), delayed.Load())
	if least := int64(length / time.Second); delayed.Load() < least {
		t.Errorf("only %d writes were held up by the slow disk, want %d", delayed.Load(), least)
	}
}

// When the disk of a cluster of one hangs, the node keeps its clients as Redis does, even if it is
// suspended meanwhile: no other node could take over. Reads are served, and writes wait and
// succeed. In the long form the disk hangs for longer than the time limit of any command.
func TestClusterOfOneWaitsForItsDisk(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{Size: 1, Tags: []string{"faults"}})
	n := c.Nodes[0]
	writer, reader, sentinel := testkit.MustDial(t, n.Addr()), testkit.MustDial(t, n.Addr()), testkit.MustDial(t, n.SentinelAddr())
	writer.MustDo(t, "SET", "k", "old")
	sentinel.MustDo(t, "PING")
	harness.InjectFaults(t, n, map[string]any{"store": "hang"})
	testkit.Eventually(t, 15*time.Second, "the fault", func() error {
		return testkit.Check(n.LogContains("msg=faults"), "not yet")
	})
	if err := writer.Send("SET", "k", "new"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 15*time.Second, "the append hangs", func() error {
		got, err := harness.Metric(t, n, "holdfast_log_append_outstanding_seconds")
		return errors.Join(err, testkit.Check(got > 0, "it does not"))
	})
	n.Stop()
	testkit.Pause(t.Context(), 2*time.Second)
	n.Cont()
	for began := testkit.Now(); testkit.Now()-began < harness.Pick(500*time.Millisecond, 20*time.Second); {
		if got := string(reader.MustDo(t, "GET", "k").Text); got != "old" {
			t.Fatalf("k is %q while its change waits", got)
		}
		if role := string(reader.MustDo(t, "ROLE").Elems[0].Text); role != "master" {
			t.Fatalf("the role is %s", role)
		}
		testkit.Pause(t.Context(), 20*time.Millisecond)
	}
	harness.InjectFaults(t, n, nil)
	if reply, err := writer.Read(); err != nil || string(reply.Text) != "OK" {
		t.Errorf("the write ends with %v, %v", reply, err)
	}
	if got := string(reader.MustDo(t, "GET", "k").Text); got != "new" {
		t.Errorf("k is %q", got)
	}
	sentinel.MustDo(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName)
}
