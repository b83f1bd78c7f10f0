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

// P8: with one follower suspended, every write waits for the other follower's disk. If one sync per
// second takes 200 ms on that disk, the master keeps its role and clients see no errors.
//
// A busy machine may cause an election, so short runs allow several attempts, each shorter than the
// last. Even a short attempt is meaningful: an election caused by the slow sync would occur within
// seconds.
func TestSlowFollowerCausesNoElection(t *testing.T) {
	test, tries := t, 0
	testkit.Retry(t, harness.Pick(6, 1), func(t testing.TB) {
		tries++
		c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
		lead := c.WaitHealthy(harness.Timeout)
		term := harness.MasterTerm(t, c.Nodes[lead])
		stopped, slow := c.Nodes[(lead+1)%3], c.Nodes[(lead+2)%3]
		harness.InjectFaults(t, slow, map[string]any{"store_delay_ms": 200, "store_every_ms": 1000})
		testkit.Eventually(t, 15*time.Second, "the fault is active", func() error {
			return testkit.Check(slow.LogContains("msg=faults"), "not yet")
		})
		stopped.Stop()

		writeSlowly(t, test, c.Nodes[lead], harness.Pick(6*time.Second/time.Duration(tries), time.Minute))
		if got := harness.MasterTerm(t, c.Nodes[lead]); got != term {
			t.Errorf("slow disk changed the term to %d (was %d)", got, term)
		}
		stopped.Cont()
		harness.InjectFaults(t, slow, nil)
		c.WaitHealthy(harness.Timeout)
		if got := harness.MasterTerm(t, c.Nodes[lead]); got != term {
			t.Errorf("resuming the follower changed the term to %d (was %d)", got, term)
		}
	})
}

// writeSlowly increments counters for the given duration on a master whose follower has a slow
// disk. A wrong value fails the parent test, so that a retry cannot mask it.
func writeSlowly(t, test testing.TB, master *testkit.Node, length time.Duration) {
	t.Helper()
	start := testkit.Now()
	var done, delayed atomic.Int64
	var wait sync.WaitGroup
	for i := range 8 {
		client := testkit.MustDial(t, master.Addr())
		wait.Go(func() {
			for n := int64(1); testkit.Now()-start < length; n++ {
				sent := testkit.Now()
				r, err := client.Do("INCR", fmt.Sprintf("slow:%d", i))
				if err != nil {
					t.Errorf("after %v: %v, %v", testkit.Now()-start, r, err)
					return
				}
				if r.Int() != n {
					test.Errorf("after %v: %v, want %d", testkit.Now()-start, r, n)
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
	t.Logf("%d writes, %d of them delayed by the slow disk", done.Load(), delayed.Load())
	if want := int64(length / time.Second); delayed.Load() < want {
		t.Errorf("only %d writes were delayed by the slow disk, want %d", delayed.Load(), want)
	}
}

// When the disk of a single-node cluster hangs, the node keeps its clients connected, as Redis
// does, because no other node could take over. This holds even if the node is also suspended. Reads
// are served, and writes wait and then succeed. In full test runs, the hang outlasts every command
// timeout.
func TestSingleNodeWaitsForHungDisk(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{Size: 1, Tags: []string{"faults"}})
	n := c.Nodes[0]
	writer, reader, sentinel := testkit.MustDial(t, n.Addr()), testkit.MustDial(t, n.Addr()), testkit.MustDial(t, n.SentinelAddr())
	writer.MustDo(t, "SET", "k", "old")
	sentinel.MustDo(t, "PING")
	harness.InjectFaults(t, n, map[string]any{"store": "hang"})
	testkit.Eventually(t, 15*time.Second, "the fault is active", func() error {
		return testkit.Check(n.LogContains("msg=faults"), "not yet")
	})
	if err := writer.Send("SET", "k", "new"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 15*time.Second, "the append hangs", func() error {
		got, err := harness.Metric(t, n, "holdfast_log_append_outstanding_seconds")
		return errors.Join(err, testkit.Check(got > 0, "no append is outstanding"))
	})
	n.Stop()
	testkit.Pause(t.Context(), 2*time.Second)
	n.Cont()
	for start := testkit.Now(); testkit.Now()-start < harness.Pick(500*time.Millisecond, 20*time.Second); {
		if got := string(reader.MustDo(t, "GET", "k").Text); got != "old" {
			t.Fatalf("k = %q while the write is pending", got)
		}
		if role := string(reader.MustDo(t, "ROLE").Elems[0].Text); role != "master" {
			t.Fatalf("role = %s, want master", role)
		}
		testkit.Pause(t.Context(), 20*time.Millisecond)
	}
	harness.InjectFaults(t, n, nil)
	if reply, err := writer.Read(); err != nil || string(reply.Text) != "OK" {
		t.Errorf("SET returned %v, %v", reply, err)
	}
	if got := string(reader.MustDo(t, "GET", "k").Text); got != "new" {
		t.Errorf("k is %q", got)
	}
	sentinel.MustDo(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName)
}
