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

// Outside is the index of the test itself in a Path.
const Outside = -1

// Network is a switch that connects hosts and the test itself. Each host is a network namespace
// with its own address. Packets between any two of them can be dropped silently, as on a real
// network. A Network exists in a Sandbox and ends with it.
type Network struct {
	tb     testing.TB
	hosts  []*Host
	prefix string // of all addresses, with the dot at its end

	mu    sync.Mutex // held during changes
	moves int        // addresses used by Move
}

// Host is one machine on a Network.
type Host struct {
	addr string
	link string // its network interface at the switch
	ns   int    // its network namespace, a file descriptor
	home int    // the test's network namespace
}

// Path is one direction between two hosts, by index, on which packets are dropped. Outside is the
// test.
type Path struct {
	From, To int
	Loss     int // percentage of dropped packets, all if 0
	Above    int // drops only packets with more bytes than this
}

const (
	netPrefix = "10.83.0."
	netMask   = "/24"
	// The last parts of addresses.
	firstHost = 11    // of the first host
	firstMove = 101   // of the first one by Move
	testOwn   = "254" // of the test
	hostEnd   = "eth0"
)

// NewNetwork creates a network with the given number of hosts.
func NewNetwork(tb testing.TB, hosts int) *Network {
	tb.Helper()
	addrs := make([]string, hosts)
	for i := range addrs {
		addrs[i] = netPrefix + number(firstHost+i)
	}
	return NewNetworkOf(tb, addrs...)
}

// NewNetworkOf creates a network of hosts with these IPv4 addresses, which must differ in their
// last part only.
func NewNetworkOf(tb testing.TB, addrs ...string) *Network {
	tb.Helper()
	needSandbox(tb)
	n := &Network{tb: tb, prefix: addrs[0][:strings.LastIndexByte(addrs[0], '.')+1]}
	home, err := unix.Open("/proc/self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		tb.Fatal(err)
	}
	tool(tb, "ip", "link", "add", "switch", "type", "bridge")
	tool(tb, "ip", "addr", "add", n.addr(Outside)+netMask, "dev", "switch")
	tool(tb, "ip", "link", "set", "switch", "up")
	for i, addr := range addrs {
		h := &Host{addr: addr, link: "port" + number(i), home: home}
		if h.ns, err = newNamespace(home); err != nil {
			tb.Fatalf("a network namespace: %v", err)
		}
		n.hosts = append(n.hosts, h)
		n.plug(h)
	}
	return n
}

// newNamespace creates a network namespace that exists as long as its descriptor.
func newNamespace(home int) (ns int, err error) {
	runtime.LockOSThread()
	if err := unshareNetwork(); err != nil {
		runtime.UnlockOSThread()
		return -1, err
	}
	ns, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if back := enterNetwork(home); back != nil {
		return -1, back // the thread stays locked: it is of no more use
	}
	runtime.UnlockOSThread()
	return ns, err
}

// plug connects a host to the switch and sets its address.
func (n *Network) plug(h *Host) {
	n.tb.Helper()
	far := h.link + "far"
	tool(n.tb, "ip", "link", "add", h.link, "type", "veth", "peer", "name", far)
	tool(n.tb, "ip", "link", "set", far, "netns", fmt.Sprintf("/proc/%d/fd/%d", unix.Getpid(), h.ns))
	tool(n.tb, "ip", "link", "set", h.link, "master", "switch", "up")
	h.tools(n.tb,
		[]string{"ip", "link", "set", "lo", "up"},
		[]string{"ip", "link", "set", far, "name", hostEnd},
		[]string{"ip", "addr", "add", h.addr + netMask, "dev", hostEnd},
		[]string{"ip", "link", "set", hostEnd, "up"},
	)
}

// tools runs programs inside the host.
func (h *Host) tools(tb testing.TB, commands ...[]string) {
	tb.Helper()
	for _, c := range commands {
		if err := h.Do(func() error { return run("", c...) }); err != nil {
			tb.Fatal(err)
		}
	}
}

// Host returns the host with an index.
func (n *Network) Host(i int) *Host { return n.hosts[i] }

// Addr returns the host's address.
func (h *Host) Addr() string { return h.addr }

// Do calls f on a thread that is inside the host. Processes that f starts, and connections that it
// opens by address, are the host's. Other goroutines and lookups of names are not inside the host.
// Do may be called from any goroutine.
func (h *Host) Do(f func() error) error {
	runtime.LockOSThread()
	if err := enterNetwork(h.ns); err != nil {
		runtime.UnlockOSThread()
		return err
	}
	err := f()
	if back := enterNetwork(h.home); back != nil {
		return back // the thread stays locked: it is of no more use
	}
	runtime.UnlockOSThread()
	return err
}

// Move gives a host a new address. Connections over the old one hang.
func (n *Network) Move(i int) {
	n.tb.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[i]
	h.addr = n.prefix + number(firstMove+n.moves)
	n.moves++
	h.tools(n.tb,
		[]string{"ip", "addr", "flush", "dev", hostEnd},
		[]string{"ip", "addr", "add", h.addr + netMask, "dev", hostEnd},
	)
}

// Set drops packets on these paths only; without paths it drops none. It takes effect at once and
// may be called from any goroutine. After an error nothing has changed.
func (n *Network) Set(paths ...Path) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var rules, script strings.Builder
	for _, p := range paths {
		fmt.Fprintf(&rules, "ip saddr %s ip daddr %s ", n.addr(p.From), n.addr(p.To))
		if p.Loss > 0 {
			fmt.Fprintf(&rules, "numgen random mod 100 < %d ", p.Loss)
		}
		if p.Above > 0 {
			fmt.Fprintf(&rules, "ip length > %d ", p.Above)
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
		return fmt.Errorf("nft (deploy/test-deps.sh installs it): %w\n%s", err, out)
	}
	return nil
}

// MustSet is Set that fails the test on an error.
func (n *Network) MustSet(paths ...Path) {
	n.tb.Helper()
	if err := n.Set(paths...); err != nil {
		n.tb.Fatal(err)
	}
}

func (n *Network) addr(i int) string {
	if i == Outside {
		return n.prefix + testOwn
	}
	return n.hosts[i].addr
}

// OneWay returns the path from one host to another.
func OneWay(from, to int) []Path { return []Path{{From: from, To: to}} }

// BothWays returns both paths between two hosts.
func BothWays(a, b int) []Path { return []Path{{From: a, To: b}, {From: b, To: a}} }

// Alone returns the paths between a host and all others, without the test.
func (n *Network) Alone(i int) []Path { return append(n.Deaf(i), n.Mute(i)...) }

// Deaf returns the paths from all other hosts to a host.
func (n *Network) Deaf(i int) []Path {
	var paths []Path
	for j := range n.hosts {
		if j != i {
			paths = append(paths, Path{From: j, To: i})
		}
	}
	return paths
}

// Mute returns the paths from a host to all others.
func (n *Network) Mute(i int) []Path {
	paths := n.Deaf(i)
	for k, p := range paths {
		paths[k] = Path{From: p.To, To: p.From}
	}
	return paths
}

// Lossy returns all paths between hosts, with a percentage of packets to drop.
func (n *Network) Lossy(percent int) []Path {
	var paths []Path
	for i := range n.hosts {
		for _, p := range n.Deaf(i) {
			p.Loss = percent
			paths = append(paths, p)
		}
	}
	return paths
}
