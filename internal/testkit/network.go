package testkit

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// Outside is the host index that stands for the test process in a Path.
const Outside = -1

// Network is a virtual switch that connects hosts and the test process. Each host is a network
// namespace with a distinct address. Packets between any two endpoints can be dropped silently, as
// on a real network. A Network requires a Sandbox and is destroyed with it.
type Network struct {
	tb     testing.TB
	hosts  []*Host
	prefix string // common address prefix, including the trailing dot

	mu    sync.Mutex // serializes changes
	moves int        // number of addresses allocated by Move
}

// Host is one machine on a Network.
type Host struct {
	addr string
	link string // interface name on the switch side
	ns   int    // file descriptor of the host's network namespace
	home int    // file descriptor of the test's network namespace
}

// Path is a one-way link on which packets are dropped. From and To are host indexes or Outside.
type Path struct {
	From, To   int
	Loss       int // percentage of packets to drop; 0 drops all
	LargerThan int // drop only packets larger than this many bytes
}

const (
	netPrefix = "10.83.0."
	netMask   = "/24"
	// Last octet of each kind of address.
	firstHost = 11    // first host
	firstMove = 101   // first address allocated by Move
	testOctet = "254" // test process
	hostEnd   = "eth0"
)

// NewNetwork creates a network with the given number of hosts.
func NewNetwork(tb testing.TB, hosts int) *Network {
	tb.Helper()
	addrs := make([]string, hosts)
	for i := range addrs {
		addrs[i] = netPrefix + itoa(firstHost+i)
	}
	return NewNetworkOf(tb, addrs...)
}

// NewNetworkOf creates a network of hosts with the given IPv4 addresses, which must differ only in
// the last octet.
func NewNetworkOf(tb testing.TB, addrs ...string) *Network {
	tb.Helper()
	needSandbox(tb)
	Need(tb, "nft")
	n := &Network{tb: tb, prefix: addrs[0][:strings.LastIndexByte(addrs[0], '.')+1]}
	home, err := unix.Open("/proc/self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		tb.Fatal(err)
	}
	runTool(tb, "ip", "link", "add", "switch", "type", "bridge")
	runTool(tb, "ip", "addr", "add", n.addr(Outside)+netMask, "dev", "switch")
	runTool(tb, "ip", "link", "set", "switch", "up")
	for i, addr := range addrs {
		h := &Host{addr: addr, link: "port" + itoa(i), home: home}
		if h.ns, err = newNamespace(home); err != nil {
			tb.Fatalf("create network namespace: %v", err)
		}
		n.hosts = append(n.hosts, h)
		n.plug(h)
	}
	return n
}

// newNamespace creates a network namespace that lives as long as the returned descriptor is open.
func newNamespace(home int) (ns int, err error) {
	runtime.LockOSThread()
	if err := unshareNetwork(); err != nil {
		runtime.UnlockOSThread()
		return -1, err
	}
	ns, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if restoreErr := enterNetwork(home); restoreErr != nil {
		return -1, restoreErr // leave the thread locked so that it is not reused
	}
	runtime.UnlockOSThread()
	return ns, err
}

// plug connects a host to the switch and sets its address.
func (n *Network) plug(h *Host) {
	n.tb.Helper()
	far := h.link + "far"
	runTool(n.tb, "ip", "link", "add", h.link, "type", "veth", "peer", "name", far)
	runTool(n.tb, "ip", "link", "set", far, "netns", h.Namespace())
	runTool(n.tb, "ip", "link", "set", h.link, "master", "switch", "up")
	h.runTools(n.tb,
		[]string{"ip", "link", "set", "lo", "up"},
		[]string{"ip", "link", "set", far, "name", hostEnd},
		[]string{"ip", "addr", "add", h.addr + netMask, "dev", hostEnd},
		[]string{"ip", "link", "set", hostEnd, "up"},
	)
}

// runTools runs commands in the host's network namespace.
func (h *Host) runTools(tb testing.TB, commands ...[]string) {
	tb.Helper()
	for _, c := range commands {
		if err := h.Do(func() error { return run(c...) }); err != nil {
			tb.Fatal(err)
		}
	}
}

// Host returns the host with index i.
func (n *Network) Host(i int) *Host { return n.hosts[i] }

// Addr returns the host's address.
func (h *Host) Addr() string { return h.addr }

// Namespace returns a path to the host's network namespace, for use with nsenter.
func (h *Host) Namespace() string { return fmt.Sprintf("/proc/%d/fd/%d", unix.Getpid(), h.ns) }

// Do calls f on a thread in the host's network namespace. The namespace applies to processes that f
// starts and to connections that it opens by IP address, but not to other goroutines or DNS
// lookups. Do may be called from any goroutine.
func (h *Host) Do(f func() error) error {
	runtime.LockOSThread()
	if err := enterNetwork(h.ns); err != nil {
		runtime.UnlockOSThread()
		return err
	}
	err := f()
	if restoreErr := enterNetwork(h.home); restoreErr != nil {
		return restoreErr // leave the thread locked so that it is not reused
	}
	runtime.UnlockOSThread()
	return err
}

// Move assigns a new address to host i. Connections that use the old address hang.
func (n *Network) Move(i int) {
	n.tb.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[i]
	h.addr = n.prefix + itoa(firstMove+n.moves)
	n.moves++
	h.runTools(n.tb,
		[]string{"ip", "addr", "flush", "dev", hostEnd},
		[]string{"ip", "addr", "add", h.addr + netMask, "dev", hostEnd},
	)
}

// Set replaces the set of paths on which packets are dropped. Calling it with no paths heals the
// network. The change is immediate and atomic. Set may be called from any goroutine.
func (n *Network) Set(paths ...Path) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var rules, script strings.Builder
	for _, p := range paths {
		fmt.Fprintf(&rules, "ip saddr %s ip daddr %s ", n.addr(p.From), n.addr(p.To))
		if p.Loss > 0 {
			fmt.Fprintf(&rules, "numgen random mod 100 < %d ", p.Loss)
		}
		if p.LargerThan > 0 {
			fmt.Fprintf(&rules, "ip length > %d ", p.LargerThan)
		}
		rules.WriteString("drop\n")
	}
	script.WriteString("table bridge paths\ndelete table bridge paths\ntable bridge paths {\n")
	for _, hook := range []string{"forward", "input", "output"} {
		fmt.Fprintf(&script, "chain %s { type filter hook %s priority 0; policy accept;\n%s}\n", hook, hook, rules.String())
	}
	script.WriteString("}\n")
	cmd := exec.CommandContext(context.Background(), "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w\n%s", err, out)
	}
	return nil
}

// MustSet is like Set but fails the test on error.
func (n *Network) MustSet(paths ...Path) {
	n.tb.Helper()
	if err := n.Set(paths...); err != nil {
		n.tb.Fatal(err)
	}
}

func (n *Network) addr(i int) string {
	if i == Outside {
		return n.prefix + testOctet
	}
	return n.hosts[i].addr
}

// OneWay returns the path from one host to another.
func OneWay(from, to int) []Path { return []Path{{From: from, To: to}} }

// BothWays returns both paths between two hosts.
func BothWays(a, b int) []Path { return []Path{{From: a, To: b}, {From: b, To: a}} }

// Isolate returns the paths in both directions between host i and all other hosts. The test process
// can still reach the host.
func (n *Network) Isolate(i int) []Path { return append(n.Inbound(i), n.Outbound(i)...) }

// Inbound returns the paths from all other hosts to host i.
func (n *Network) Inbound(i int) []Path {
	var paths []Path
	for j := range n.hosts {
		if j != i {
			paths = append(paths, Path{From: j, To: i})
		}
	}
	return paths
}

// Outbound returns the paths from host i to all other hosts.
func (n *Network) Outbound(i int) []Path {
	paths := n.Inbound(i)
	for k, p := range paths {
		paths[k] = Path{From: p.To, To: p.From}
	}
	return paths
}

// Lossy returns all paths between hosts, each with the given packet loss percentage.
func (n *Network) Lossy(percent int) []Path {
	var paths []Path
	for i := range n.hosts {
		for _, p := range n.Inbound(i) {
			p.Loss = percent
			paths = append(paths, p)
		}
	}
	return paths
}
