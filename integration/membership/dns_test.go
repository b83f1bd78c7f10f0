//go:build linux

package membership_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// hosts is a sandbox's /etc/hosts file.
type hosts struct {
	t    testing.TB
	file string // mounted over /etc/hosts
}

// mountHosts mounts an /etc/hosts file in the sandbox that resolves names to the network's hosts.
func mountHosts(t testing.TB, n *testkit.Network, names []string) hosts {
	t.Helper()
	h := hosts{t: t, file: filepath.Join(t.TempDir(), "hosts")}
	h.write(n, names)
	if err := unix.Mount(h.file, "/etc/hosts", "", unix.MS_BIND, ""); err != nil {
		t.Fatalf("mount a file over /etc/hosts: %v", err)
	}
	return h
}

// write updates the file with the hosts' current addresses. It overwrites the contents in place
// without changing their length, so readers never see a truncated file.
func (h hosts) write(n *testkit.Network, names []string) {
	h.t.Helper()
	var text strings.Builder
	for i, name := range names {
		fmt.Fprintf(&text, "%-15s %s\n", n.Host(i).Addr(), name)
	}
	const owner = 0o644
	f, err := os.OpenFile(h.file, os.O_CREATE|os.O_WRONLY, owner)
	if err != nil {
		h.t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte(text.String()), 0); err != nil {
		h.t.Fatal(err)
	}
}

// P8: when a node comes back with a new address, its peers can reach it without a restart, because
// they resolve its name on every dial. The test moves the master under write load. Full test runs
// do so repeatedly and then move all nodes together. Note that Go caches /etc/hosts for five
// seconds.
func TestHostNamesResolveToNewAddresses(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	names := []string{"alpha.test", "beta.test", "gamma.test"}
	n := testkit.NewNetwork(t, len(names))
	table := mountHosts(t, n, names)
	c := testkit.StartCluster(t, testkit.ClusterOptions{Network: n, Names: names})
	ws := startWriters(t, c, 4, "moved")
	for range harness.Pick(1, 3) {
		i := c.WaitHealthy(harness.Timeout)
		old := n.Host(i).Addr()
		c.Nodes[i].Kill9()
		n.Move(i)
		table.write(n, names)
		c.Nodes[i].Start()
		start := testkit.Now()
		c.WaitHealthy(harness.Timeout)
		t.Logf("%s moved from %s to %s: healthy after %v", names[i], old, n.Host(i).Addr(), (testkit.Now() - start).Round(time.Millisecond))
	}
	ws.Stop()
	ws.Verify(t, harness.NewRetryClient(t, c))
	t.Logf("%d writes acknowledged, none lost", ws.Acknowledged())
	if !testkit.Full() {
		return
	}
	for i := range c.Nodes {
		c.Nodes[i].Kill9()
		n.Move(i)
	}
	table.write(n, names)
	for _, node := range c.Nodes {
		node.Start()
	}
	start := testkit.Now()
	c.WaitHealthy(harness.Timeout)
	t.Logf("all nodes moved: healthy after %v", (testkit.Now() - start).Round(time.Millisecond))
	ws.Verify(t, harness.NewRetryClient(t, c))
}
