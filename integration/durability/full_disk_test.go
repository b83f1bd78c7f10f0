//go:build linux

package durability_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// diskSize has space for twice the mark of 256 MiB, the reserve and a few segments. lowSpace is
// below the mark, but above a quarter of it, where nodes use the reserve.
const (
	diskSize  = 1200 << 20
	lowSpace  = 120 << 20
	highSpace = 600 << 20
)

// onDisks starts a cluster in which each node has its own file system.
func onDisks(t testing.TB) (*testkit.Cluster, []*testkit.Disk) {
	t.Helper()
	c := testkit.NewCluster(t, testkit.ClusterOptions{})
	var disks []*testkit.Disk
	for _, n := range c.Nodes {
		disks = append(disks, testkit.Mount(t, n.DataDir, diskSize))
		n.Start()
	}
	c.WaitWhole(harness.Timeout)
	for _, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, "the reserve of "+n.ID, func() error {
			return testkit.Check(reserved(n), "it has none")
		})
	}
	return c, disks
}

// reserved reports whether a node has its reserve of disk space.
func reserved(n *testkit.Node) bool {
	_, err := os.Stat(filepath.Join(n.DataDir, "reserve"))
	return err == nil
}

// P1, P5: if the file system of the master is filled so that less space than the mark is left, it
// hands over. If those of all nodes are, only writes are refused. Reads are served, another master can
// be elected, and the reserve stays. When there is space again, writes are accepted.
func TestFilledDisksRefuseWrites(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	c, disks := onDisks(t)
	lead := c.WaitMaster(harness.Timeout)
	harness.NewRetryClient(t, c).MustDo(t, "SET", "kept", "value")

	disks[lead].Leave(lowSpace) // one node's
	harness.WaitNewMaster(t, c, lead)
	accepted(t, c, harness.Timeout)

	for _, d := range disks { // all nodes'
		d.Leave(lowSpace)
	}
	harness.WaitWritesRejected(t, c)
	lead = c.WaitMaster(harness.Timeout)
	c.Nodes[lead].Kill9()
	harness.WaitNewMaster(t, c, lead)
	harness.WaitWritesRejected(t, c)
	c.Nodes[lead].Start()
	c.WaitWhole(harness.Timeout)
	harness.WaitWritesRejected(t, c)
	for _, n := range c.Nodes {
		if !reserved(n) {
			t.Errorf("%s has given up its reserve", n.ID)
		}
	}
	for _, d := range disks {
		d.Leave(highSpace)
	}
	accepted(t, c, 15*time.Second)
}

// P1: if a file system is full in spite of the reserve, its node stops with a message when the log
// needs more space. The others go on, and no acknowledged write is lost. When there is space again,
// the node can be started and catches up.
func TestFilledDiskStopsTheNode(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	testkit.Tries(t, harness.Attempts(), filledDisk) // of a node that stays a replica
}

func filledDisk(t testing.TB) {
	t.Helper()
	c, disks := onDisks(t)
	m := harness.NewRetryClient(t, c)
	at := (c.WaitWhole(harness.Timeout) + 1) % 3 // a replica: with the master's disk full nobody can write
	full, disk := c.Nodes[at], disks[at]
	disk.Fill()
	testkit.Eventually(t, harness.Timeout, "it gives up its reserve", func() error {
		return testkit.Check(!reserved(full) && full.LogContains("the reserve is given up"), "not yet")
	})
	value := strings.Repeat("x", 1<<20)
	wrote := 0
	for ; full.Running() && wrote < 600; wrote++ {
		disk.Fill() // again, because the node may have freed space
		m.MustDo(t, "SET", fmt.Sprintf("big:%d", wrote%8), value)
	}
	if code := full.WaitExit(harness.Timeout); code <= 0 || !full.LogContains("level=ERROR", "no space left on device") {
		t.Errorf("after %d MiB it ended with code %d and\n%s", wrote, code, full.Tail(3000))
	}
	t.Logf("it ended after %d MiB:\n%s", wrote, full.Tail(600))
	m.MustDo(t, "SET", "kept", "value")
	disk.Fill()
	full.Start() // it has no room for what it missed
	if code := full.WaitExit(harness.Timeout); code <= 0 {
		t.Errorf("started without space it ended with code %d and\n%s", code, full.Tail(3000))
	}
	disk.Leave(highSpace)
	full.Start()
	c.WaitWhole(harness.Timeout)
	testkit.Eventually(t, harness.Timeout, "what it has missed", func() error {
		got, err := harness.Query(full, "GET", "kept")
		return errors.Join(err, testkit.Check(string(got.Text) == "value", "it has %v", got))
	})
	if !reserved(full) {
		testkit.Eventually(t, harness.Timeout, "its reserve", func() error { return testkit.Check(reserved(full), "it has none") })
	}
}
