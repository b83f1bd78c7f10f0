package durability_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// waitWritesAccepted waits until the master accepts writes.
func waitWritesAccepted(t testing.TB, c *testkit.Cluster) {
	t.Helper()
	harness.DoOnMaster(t, c, "SET", "k", "v")
}

// P1, P5: while a majority of the disks are below the free space threshold, writes are rejected,
// but reads are served and keys expire. Writes resume once space is freed. A full disk on a single
// replica has no effect.
func TestLowDisks(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	lead := c.WaitHealthy(harness.Timeout)
	m := testkit.MustDial(t, c.Nodes[lead].Addr())
	m.MustDo(t, "SET", "kept", "value")
	replicas := harness.OtherNodes(c, c.Nodes[lead])

	harness.SetFreeSpace(t, harness.CriticalSpace, replicas[0])
	testkit.Eventually(t, harness.Timeout, "the replica detects low disk space", func() error {
		return testkit.Check(replicas[0].LogContains("disk is almost full"), "not yet")
	})
	for range 20 {
		m.MustDo(t, "SET", "k", "v")
		testkit.Pause(t.Context(), 20*time.Millisecond)
	}

	harness.SetFreeSpace(t, harness.CriticalSpace, replicas[1])
	harness.WaitWritesRejected(t, c) // every quorum now includes a full disk
	harness.SetFreeSpace(t, harness.AmpleSpace, replicas...)
	waitWritesAccepted(t, c)

	harness.SetFreeSpace(t, harness.LowSpace, replicas...)
	testkit.Eventually(t, harness.Timeout, "commands and scripts that add data are rejected", func() error {
		for _, args := range [][]string{{"SET", "k", "v"}, {"EVAL", "return redis.call('SET', 'k', 'v')", "0"}} {
			if _, err := m.Do(args...); err == nil {
				return fmt.Errorf("%q succeeded", args)
			}
		}
		return nil
	})
	m.MustDo(t, "EVAL", "return redis.call('DEL', 'k')", "0")
	harness.SetFreeSpace(t, harness.AmpleSpace, replicas...)
	waitWritesAccepted(t, c)

	m.MustDo(t, "SET", "short", "v", "PX", "1500")
	harness.SetFreeSpace(t, harness.CriticalSpace, replicas...)
	harness.WaitWritesRejected(t, c)
	testkit.Eventually(t, harness.Timeout, "the key expires despite the full disks", func() error {
		r, err := m.Do("GET", "short")
		if err != nil {
			return err
		}
		return testkit.Check(r.Null, "got %s", r.Text)
	})

	harness.SetFreeSpace(t, harness.AmpleSpace, replicas...)
	waitWritesAccepted(t, c)
	for _, n := range replicas {
		testkit.Eventually(t, harness.Timeout, n.ID+" logs that space is available again", func() error {
			return testkit.Check(n.LogContains("disk space has recovered"), "not yet")
		})
	}
}

// When the disk of a single-node cluster hangs, the node keeps its clients connected, as Redis
// does, because no other node could take over. This holds even if the node is also suspended. Reads
// are served, and writes wait and then succeed. In full test runs, the hang outlasts every command
// timeout.
func TestSingleNodeWaitsForHungDisk(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Tags: []string{"faults"}})
	n := c.Nodes[0]
	writer, reader, sentinel := testkit.MustDial(t, n.Addr()), testkit.MustDial(t, n.Addr()), testkit.MustDial(t, n.SentinelAddr())
	writer.MustDo(t, "SET", "k", "old")
	sentinel.MustDo(t, "PING")
	harness.InjectFaults(t, n, map[string]any{"store": "hang"})
	testkit.Eventually(t, harness.Timeout, "the fault is active", func() error {
		return testkit.Check(n.LogContains("msg=faults"), "not yet")
	})
	if err := writer.Send("SET", "k", "new"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, harness.Timeout, "the append hangs", func() error {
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
