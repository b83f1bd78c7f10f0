//go:build linux

package membership_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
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
// every dial triggers a new lookup. The test moves the master under write load. Full test runs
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

// slowLookup is longer than a node's dial timeout.
const slowLookup = 600 * time.Millisecond

// startNameServer makes the sandbox use a name server that resolves every name to 127.0.0.1 after
// slowLookup. While the returned flag is set, the server does not answer.
func startNameServer(t *testing.T) (down *atomic.Bool) {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	err := os.WriteFile(conf, []byte("nameserver 127.0.0.1\noptions timeout:2 attempts:1\n"), 0o600)
	if err := errors.Join(err, unix.Mount(conf, "/etc/resolv.conf", "", unix.MS_BIND, "")); err != nil {
		t.Fatalf("mount a file over /etc/resolv.conf: %v", err)
	}
	conn, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:53")
	if err != nil {
		t.Fatal(err)
	}
	down = new(atomic.Bool)
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = conn.Close(); wg.Wait() })
	wg.Go(func() {
		for {
			query := make([]byte, 512)
			_, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			if !down.Load() {
				time.AfterFunc(slowLookup, func() { _, _ = conn.WriteTo(answer(query), from) })
			}
		}
	})
	return down
}

// answer returns the response to a DNS query (RFC 1035, section 4.1). Only type A has a record.
func answer(query []byte) []byte {
	const header = 12
	end := header + bytes.IndexByte(query[header:], 0) + 5 // the name, its type and its class
	response := query[:end]
	copy(response[2:], "\x85\x80\x00\x01\x00\x00\x00\x00\x00\x00") // authoritative, one question
	if string(response[end-4:end-2]) != "\x00\x01" {
		return response
	}
	response[7] = 1 // one record, which points to the question's name
	return append(response, "\xc0\x0c\x00\x01\x00\x01\x00\x00\x00\x1e\x00\x04\x7f\x00\x00\x01"...)
}

// P8: a cluster whose peers are given by name forms despite slow lookups. While DNS is down, it
// fails over, a restarted node rejoins, and status reports the failing lookups.
func TestFailoverWhileDNSIsDown(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	down := startNameServer(t)
	c := testkit.NewCluster(t, testkit.ClusterOptions{Args: []string{"--replica-announce-ip", "127.0.0.1"}})
	var peers []string
	for _, n := range c.Nodes {
		peers = append(peers, fmt.Sprintf("%s=%[1]s.test:%d", n.ID, n.RaftPort))
	}
	for _, n := range c.Nodes {
		n.AddArgs("--peers", strings.Join(peers, ","))
		n.Start()
	}
	old := c.Nodes[c.WaitHealthy(harness.Timeout)]
	awaitAdvice := func(want string) {
		testkit.Eventually(t, harness.Timeout, "status reports "+want, func() error {
			r, err := harness.Query(old, "RAFT", "STATUS", "JSON")
			return testkit.Check(bytes.Contains(r.Text, []byte(want)), "%s, %v", r.Text, err)
		})
	}

	down.Store(true)
	old.Kill9()
	harness.NewRetryClient(t, c).MustDo(t, "SET", "k", "v")
	old.Start()
	c.WaitHealthy(harness.Timeout)
	awaitAdvice("DNS lookups of n1.test, n2.test and n3.test are failing")
	down.Store(false)
	awaitAdvice("The cluster tolerates 1 node failure")
}
