//go:build linux

package durability_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// diskSize has room for twice the 256 MiB free-space threshold, plus the reserve and a few log
// segments. lowSpace is below the threshold, but above the level at which nodes release the reserve
// (a quarter of the threshold).
const (
	diskSize  = 1200 << 20
	lowSpace  = 120 << 20
	highSpace = 600 << 20
)

// startOnDisks starts a cluster in which each node has a separate file system.
func startOnDisks(t testing.TB, args ...string) (*testkit.Cluster, []*testkit.Disk) {
	t.Helper()
	c := testkit.NewCluster(t, testkit.ClusterOptions{Args: args})
	var disks []*testkit.Disk
	for _, n := range c.Nodes {
		disks = append(disks, testkit.Mount(t, n.DataDir, diskSize))
		n.Start()
	}
	c.WaitHealthy(harness.Timeout)
	for _, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, "the reserve file of "+n.ID, func() error {
			return testkit.Check(hasReserve(n), "missing")
		})
	}
	return c, disks
}

// hasReserve reports whether a node's reserve file exists.
func hasReserve(n *testkit.Node) bool {
	_, err := os.Stat(filepath.Join(n.DataDir, "reserve"))
	return err == nil
}

// P1, P5: when the free space on the master's file system drops below the threshold, the master
// hands over. When all nodes are below the threshold, writes are rejected, but reads are still
// served, a new master can be elected and the reserve is kept. Writes resume once space is freed.
func TestFullFileSystemsRejectWrites(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	if !testkit.Sandbox(t) {
		return
	}
	c, disks := startOnDisks(t)
	lead := c.WaitMaster(harness.Timeout)
	harness.NewRetryClient(t, c).MustDo(t, "SET", "kept", "value")

	disks[lead].SetFree(lowSpace)
	harness.WaitNewMaster(t, c, lead)
	waitWritesAccepted(t, c)

	for _, d := range disks {
		d.SetFree(lowSpace)
	}
	harness.WaitWritesRejected(t, c)
	lead = c.WaitMaster(harness.Timeout)
	c.Nodes[lead].Kill9()
	harness.WaitNewMaster(t, c, lead)
	harness.WaitWritesRejected(t, c)
	c.Nodes[lead].Start()
	c.WaitHealthy(harness.Timeout)
	harness.WaitWritesRejected(t, c)
	for _, n := range c.Nodes {
		if !hasReserve(n) {
			t.Errorf("%s released its reserve", n.ID)
		}
	}
	for _, d := range disks {
		d.SetFree(highSpace)
	}
	waitWritesAccepted(t, c)
}

// P1: if a file system fills up despite the reserve, its node exits with a message when the log
// needs more space. The others keep serving, and no acknowledged write is lost. Once space is
// freed, the node can restart and catch up.
func TestFullFileSystemStopsTheNode(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	if !testkit.Sandbox(t) {
		return
	}
	c, disks := startOnDisks(t, harness.StableFlags()...) // the replica must not become master
	m := harness.NewRetryClient(t, c)
	// Use a replica, because a full disk on the master would block writes.
	at := (c.WaitHealthy(harness.Timeout) + 1) % 3
	full, disk := c.Nodes[at], disks[at]
	disk.Fill()
	testkit.Eventually(t, harness.Timeout, "the node releases its reserve", func() error {
		return testkit.Check(!hasReserve(full) && full.LogContains("released the reserve"), "not yet")
	})
	value := strings.Repeat("x", 1<<20)
	wrote := 0
	for ; full.Running() && wrote < 600; wrote++ {
		disk.Fill() // refill, because the node may have freed space
		m.MustDo(t, "SET", fmt.Sprintf("big:%d", wrote%8), value)
	}
	if code := full.WaitExit(harness.Timeout); code <= 0 || !full.LogContains("level=ERROR", "no space left on device") {
		t.Errorf("after %d MiB, node exited with code %d and log\n%s", wrote, code, full.Tail(3000))
	}
	t.Logf("node exited after %d MiB:\n%s", wrote, full.Tail(600))
	m.MustDo(t, "SET", "kept", "value")
	disk.Fill()
	full.Start() // there is no space for the entries it missed
	if code := full.WaitExit(harness.Timeout); code <= 0 {
		t.Errorf("started on a full disk, node exited with code %d and log\n%s", code, full.Tail(3000))
	}
	disk.SetFree(highSpace)
	full.Start()
	c.WaitHealthy(harness.Timeout)
	testkit.Eventually(t, harness.Timeout, "the node catches up", func() error {
		got, err := harness.ReadLocal(full, "GET", "kept")
		return errors.Join(err, testkit.Check(string(got.Text) == "value", "got %v", got))
	})
	if !hasReserve(full) {
		testkit.Eventually(t, harness.Timeout, "the reserve is restored", func() error { return testkit.Check(hasReserve(full), "missing") })
	}
}
