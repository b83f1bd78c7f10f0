//go:build linux

package main

import (
	"bytes"
	"fmt"
	"net/netip"
	"os/exec"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
)

// maxPacket is the MTU between hosts. Large packets take the place of segmentation offload, without
// which the delay line would need much of the CPU time.
const maxPacket = 65000

// delayLine delays the IP packets between hosts, which reach it through a TUN device on each host.
// It stands in for netem, which some kernels lack.
type delayLine struct {
	delay time.Duration // in each direction
	addrs []netip.Addr  // by host
	polls []unix.PollFd // by host
	queue []packet      // sorted by due time, because the delay is constant
}

type packet struct {
	to   int // host
	data []byte
	due  time.Time
}

// newDelayedNetwork returns a network that adds roundTrip to the round-trip time between its hosts,
// but not to that between this process and a host. It requires a sandbox, and lasts until the
// process exits.
func newDelayedNetwork(h *host, roundTrip time.Duration) *testkit.Network {
	network, d := testkit.NewNetwork(h, nodes), &delayLine{delay: roundTrip / 2}
	for i := range nodes {
		d.addrs = append(d.addrs, netip.MustParseAddr(network.Host(i).Addr()))
	}
	for i := range nodes {
		h.must(network.Host(i).Do(func() error { return d.attach(h, d.addrs[i]) }))
	}
	go d.run()
	return network
}

// attach creates a TUN device in the current network namespace, whose address is self, and routes
// the packets for the other hosts through that device.
func (d *delayLine) attach(h *host, self netip.Addr) error {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	d.polls = append(d.polls, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	device, _ := unix.NewIfreq("delay") // fails only for a long name
	device.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, device); err != nil {
		return fmt.Errorf("create a TUN device: %w", err)
	}
	script := fmt.Appendf(nil, "link set delay mtu %d up\n", maxPacket)
	for _, addr := range d.addrs {
		if addr != self {
			script = fmt.Appendf(script, "route add %v dev delay src %v\n", addr, self)
		}
	}
	cmd := exec.CommandContext(h.Context(), "ip", "-batch", "-")
	cmd.Stdin, cmd.Stderr = bytes.NewReader(script), h.out
	return cmd.Run()
}

// run forwards packets forever. It waits in ppoll, because Go timers round short delays up to a
// millisecond.
func (d *delayLine) run() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	// A real network does not wait for a CPU. Without the privilege, the delay grows under load.
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), -20)
	buf := make([]byte, maxPacket)
	for {
		timeout := unix.NsecToTimespec(int64(d.deliver()))
		_, _ = unix.Ppoll(d.polls, &timeout, nil) // fails if a signal interrupts it
		for _, p := range d.polls {
			if p.Revents != 0 {
				d.receive(int(p.Fd), buf)
			}
		}
	}
}

// receive queues the IPv4 packets that a device has for other hosts.
func (d *delayLine) receive(fd int, buf []byte) {
	const version, destination, header = 4, 16, 20
	for n, err := unix.Read(fd, buf); err == nil; n, err = unix.Read(fd, buf) {
		to := slices.Index(d.addrs, netip.AddrFrom4([4]byte(buf[destination:])))
		if n >= header && buf[0]>>4 == version && to >= 0 {
			d.queue = append(d.queue, packet{to, bytes.Clone(buf[:n]), time.Now().Add(d.delay)})
		}
	}
}

// deliver writes the packets that are due and returns how long to wait before the next call.
func (d *delayLine) deliver() time.Duration {
	for ; len(d.queue) > 0; d.queue = d.queue[1:] {
		p := d.queue[0]
		if wait := time.Until(p.due); wait > 0 {
			return wait
		}
		_, _ = unix.Write(int(d.polls[p.to].Fd), p.data) // TCP retransmits a lost packet
	}
	return time.Hour
}

// roundTrip returns the median time of a PING from a host to the server at addr.
func roundTrip(h *host, from *testkit.Host, addr string) time.Duration {
	var c *testkit.Client
	h.must(from.Do(func() (err error) {
		c, err = testkit.Dial(addr, stallTimeout)
		return err
	}))
	defer c.Close()
	times := make([]time.Duration, 31)
	for i := range times {
		start := time.Now()
		c.MustDo(h, "PING")
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return times[len(times)/2]
}
