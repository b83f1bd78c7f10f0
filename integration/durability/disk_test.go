package durability_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// waitWritesAccepted waits until the master accepts writes.
func waitWritesAccepted(t testing.TB, c *testkit.Cluster, limit time.Duration) {
	t.Helper()
	testkit.Eventually(t, limit, "writes are accepted", func() error {
		i, err := c.FindMaster()
		if err != nil {
			return err
		}
		client, err := testkit.Dial(c.Nodes[i].Addr(), time.Second)
		if err != nil {
			return err
		}
		defer client.Close()
		r, err := client.Do("SET", "k", "v")
		if err != nil {
			return err
		}
		return testkit.Check(string(r.Text) == "OK", "SET replied %s", r.Text)
	})
}

// P1, P5: while a majority of the disks are below the free space threshold, writes are rejected,
// but reads are served, keys expire and a new master can be elected. Writes resume once space is
// freed. A full disk on a single replica has no effect, and a full disk on the master triggers a
// handover.
func TestLowDisks(t *testing.T) {
	harness.Parallel(t)
	testkit.Retry(t, harness.Attempts(), lowDisks) // retry if the master changes
}

func lowDisks(t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	lead := c.WaitHealthy(harness.Timeout)
	m := testkit.MustDial(t, c.Nodes[lead].Addr())
	m.MustDo(t, "SET", "kept", "value")
	var replicas []*testkit.Node
	for i, n := range c.Nodes {
		if i != lead {
			replicas = append(replicas, n)
		}
	}

	harness.SetFreeSpace(t, harness.CriticalSpace, replicas[0])
	testkit.Eventually(t, 15*time.Second, "the replica detects low disk space", func() error {
		return testkit.Check(replicas[0].LogContains("disk is almost full"), "not yet")
	})
	for range 20 {
		m.MustDo(t, "SET", "k", "v")
		testkit.Pause(t.Context(), 20*time.Millisecond)
	}

	harness.SetFreeSpace(t, harness.CriticalSpace, replicas[1])
	harness.WaitWritesRejected(t, c) // every quorum now includes a full disk
	harness.SetFreeSpace(t, harness.AmpleSpace, replicas...)
	waitWritesAccepted(t, c, 15*time.Second)

	harness.SetFreeSpace(t, harness.LowSpace, replicas...)
	testkit.Eventually(t, 15*time.Second, "commands and scripts that add data are rejected", func() error {
		for _, args := range [][]string{{"SET", "k", "v"}, {"EVAL", "return redis.call('SET', 'k', 'v')", "0"}} {
			if _, err := m.Do(args...); err == nil {
				return fmt.Errorf("%q succeeded", args)
			}
		}
		return nil
	})
	m.MustDo(t, "EVAL", "return redis.call('DEL', 'k')", "0")
	harness.SetFreeSpace(t, harness.AmpleSpace, replicas...)
	waitWritesAccepted(t, c, 15*time.Second)

	m.MustDo(t, "SET", "short", "v", "PX", "1500")
	harness.SetFreeSpace(t, harness.CriticalSpace, replicas...)
	harness.WaitWritesRejected(t, c)
	testkit.Eventually(t, 15*time.Second, "the key expires despite the full disks", func() error {
		r, err := m.Do("GET", "short")
		if err != nil {
			return err
		}
		return testkit.Check(r.Null, "got %s", r.Text)
	})

	harness.SetFreeSpace(t, harness.AmpleSpace, replicas...)
	waitWritesAccepted(t, c, 15*time.Second)
	harness.SetFreeSpace(t, harness.CriticalSpace, c.Nodes[lead])
	harness.WaitNewMaster(t, c, lead) // the master hands over to a node with free space
	waitWritesAccepted(t, c, 15*time.Second)

	harness.SetFreeSpace(t, harness.CriticalSpace, c.Nodes...)
	harness.WaitWritesRejected(t, c)
	lead = c.WaitMaster(harness.Timeout)
	c.Nodes[lead].Kill9() // force an election while all disks are full
	harness.WaitWritesRejected(t, c)
	c.Nodes[lead].Start()
	c.WaitHealthy(harness.Timeout)
	harness.WaitWritesRejected(t, c)
	harness.SetFreeSpace(t, harness.AmpleSpace, c.Nodes...)
	waitWritesAccepted(t, c, 15*time.Second)
	for _, n := range c.Nodes {
		if _, err := os.Stat(filepath.Join(n.DataDir, "reserve")); err != nil {
			t.Errorf("reserve file of %s: %v", n.ID, err)
		}
		if n != c.Nodes[lead] {
			testkit.Eventually(t, 15*time.Second, n.ID+" logs that space is available again", func() error {
				return testkit.Check(n.LogContains("disk space has recovered"), "not yet")
			})
		}
	}
}

// P1: if a node's disk fills up despite the reserve, the node exits with an error message and the
// others keep serving. The node can be restarted once space is freed.
func TestFullDiskStopsTheNode(t *testing.T) {
	harness.Parallel(t)
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) { fullDisk(t, try) })
}

// fullDisk reports lost writes to strict. Other failures go to t and may be retried.
func fullDisk(strict, t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	lead := c.WaitHealthy(harness.Timeout)
	full := c.Nodes[lead]
	testkit.MustDial(t, full.Addr()).MustDo(t, "SET", "kept", "value")
	harness.InjectFaults(t, full, map[string]any{"free_bytes": 1 << 20})
	testkit.Eventually(t, 15*time.Second, "the node releases its reserve", func() error {
		_, err := os.Stat(filepath.Join(full.DataDir, "reserve"))
		return testkit.Check(os.IsNotExist(err) && full.LogContains("released the reserve"), "stat reserve: %v", err)
	})
	harness.WaitWritesRejected(t, c) // the node is still serving
	harness.InjectFaults(t, full, map[string]any{"free_bytes": 0, "store": "enospc"})
	// Client writes are rejected now, so use a settings change to force a log append.
	sizes := []string{"2mb", "3mb"}
	testkit.Eventually(t, harness.Timeout, "the node exits", func() error {
		if client, err := testkit.Dial(full.Addr(), time.Second); err == nil {
			_, _ = client.Do("CONFIG", "SET", "proto-max-bulk-len", sizes[0])
			client.Close()
		}
		sizes[0], sizes[1] = sizes[1], sizes[0]
		return testkit.Check(!full.Running(), "still running")
	})
	if code := full.WaitExit(20 * time.Second); code == 0 || !full.LogContains("level=ERROR", "append to the log: no space left on device") {
		t.Errorf("node exited with code %d and log\n%s", code, full.Tail(2000))
	}
	waitWritesAccepted(t, c, 15*time.Second)
	if err := os.Remove(filepath.Join(full.DataDir, "faults.json")); err != nil {
		t.Fatal(err)
	}
	full.Start()
	c.WaitHealthy(harness.Timeout)
	waitWritesAccepted(t, c, 15*time.Second)
	if got := string(harness.MustQuery(t, full, "GET", "kept").Text); got != "value" {
		strict.Errorf("kept = %q", got)
	}
}

// P8: if the master's disk hangs, another node takes over and accepts writes within 5 s, and the
// old master closes its client connections. When the disk recovers, the old master becomes a
// replica.
func TestHungDiskIsReplacedWithinFiveSeconds(t *testing.T) {
	testkit.Retry(t, harness.Attempts(), hungDisk)
}

func hungDisk(t testing.TB) {
	t.Helper()
	const limit = 5 * time.Second
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	hung := c.Nodes[c.WaitHealthy(harness.Timeout)]
	idle, writer := testkit.MustDial(t, hung.Addr()), testkit.MustDial(t, hung.Addr())
	idle.MustDo(t, "PING")
	harness.InjectFaults(t, hung, map[string]any{"store": "hang"})
	testkit.Eventually(t, 15*time.Second, "the disk hangs", func() error {
		return testkit.Check(hung.LogContains("msg=faults", "hang"), "not yet")
	})
	start := testkit.Now()
	closedAfter := make(chan time.Duration, 2)
	for _, client := range []*testkit.Client{idle, writer} {
		go func() {
			if client == writer {
				_ = client.Send("SET", "k", "hung")
			}
			if err := client.WaitClosed(2 * limit); err != nil {
				t.Error(err)
			}
			closedAfter <- testkit.Now() - start
		}()
	}
	waitWritesAccepted(t, c, limit)
	took := testkit.Now() - start
	if took > limit {
		t.Errorf("first write on a new master took %v", took)
	}
	for range 2 {
		if closed := <-closedAfter; closed > limit {
			t.Errorf("hung node closed a client connection only after %v", closed)
		}
	}
	t.Logf("first write on a new master took %v", took)
	harness.InjectFaults(t, hung, nil)
	c.WaitHealthy(harness.Timeout)
}
