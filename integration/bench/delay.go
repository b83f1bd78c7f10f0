//go:build linux

package main

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
)

// delayProxy is a TCP proxy that adds latency between the nodes of a cluster. It stands in for
// netem, which some kernels lack. It runs on a single thread to leave the CPUs to the nodes, and
// waits in ppoll because Go timers round short delays up to a millisecond.
type delayProxy struct {
	delay   time.Duration // added in each direction
	ports   []int         // proxy port of each node
	targets []string      // Raft address of each node
	stopped atomic.Bool

	polls []unix.PollFd // one listener per node, followed by the connected sockets
	peer  []int         // maps each index in polls to the socket it forwards to
	queue []packet      // sorted by due time, because the delay is constant
}

// packet is data that is waiting to be delivered to the socket at index "to" in polls.
type packet struct {
	to   int
	data []byte // nil if the sender closed the connection
	due  time.Duration
}

const stopCheckInterval = 100 * time.Millisecond

// newDelayProxy returns a proxy with one listener for each of size nodes. roundTrip is the sum of
// the delays that it adds in the two directions.
func newDelayProxy(h *host, size int, roundTrip time.Duration) *delayProxy {
	d := &delayProxy{delay: roundTrip / 2, peer: make([]int, size)}
	for port := testkit.Ports(h); len(d.ports) < size; port++ {
		fd, err := listen(port)
		if err != nil {
			h.Fatal(err)
		}
		d.ports, d.polls = append(d.ports, port), append(d.polls, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}
	return d
}

func listen(port int) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, err
	}
	// Connections of the port's previous user may still be in TIME_WAIT.
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return -1, err
	}
	if err := unix.Bind(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return -1, err
	}
	return fd, unix.Listen(fd, 64)
}

// peers returns the proxy addresses in the format of the peers directive.
func (d *delayProxy) peers() string {
	list := make([]string, len(d.ports))
	for i, port := range d.ports {
		list[i] = fmt.Sprintf("n%d=%s", i+1, testkit.Loopback(port))
	}
	return strings.Join(list, ",")
}

// open starts forwarding traffic to nodes. The proxy stops when h is closed.
func (d *delayProxy) open(h *host, nodes []*testkit.Node) {
	for _, n := range nodes {
		d.targets = append(d.targets, testkit.Loopback(n.RaftPort))
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.run()
	}()
	h.Cleanup(func() {
		d.stopped.Store(true)
		<-done
	})
}

func (d *delayProxy) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread() // if the thread exited, the servers that it started would be killed
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	buf := make([]byte, readBytes)
	for !d.stopped.Load() {
		timeout := unix.NsecToTimespec(int64(d.deliver()))
		if _, err := unix.Ppoll(d.polls, &timeout, nil); err != nil {
			continue // interrupted by a signal
		}
		for i := range d.polls {
			switch {
			case d.polls[i].Revents == 0:
			case i < len(d.targets):
				d.accept(i)
			default:
				d.receive(i, buf)
			}
		}
	}
	for i := range d.polls {
		d.close(i)
	}
}

// accept accepts a connection on listener i and connects it to node i.
func (d *delayProxy) accept(i int) {
	near, _, err := unix.Accept4(int(d.polls[i].Fd), unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
	if err != nil {
		return
	}
	far, err := connect(d.targets[i], nil)
	if err != nil { // the node has not started yet
		_ = unix.Close(near)
		return
	}
	_ = unix.SetsockoptInt(near, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
	first := len(d.polls)
	d.polls = append(d.polls, unix.PollFd{Fd: int32(near), Events: unix.POLLIN}, unix.PollFd{Fd: int32(far.fd), Events: unix.POLLIN})
	d.peer = append(d.peer, first+1, first)
}

func (d *delayProxy) receive(from int, buf []byte) {
	n, err := unix.Read(int(d.polls[from].Fd), buf)
	if err == unix.EAGAIN || err == unix.EINTR {
		return
	}
	p := packet{to: d.peer[from], due: testkit.Now() + d.delay}
	if n > 0 {
		p.data = bytes.Clone(buf[:n])
	} else {
		d.close(from)
	}
	d.queue = append(d.queue, p)
}

// deliver writes the packets that are due and returns how long to wait before the next call.
func (d *delayProxy) deliver() time.Duration {
	for len(d.queue) > 0 {
		p := &d.queue[0]
		if wait := p.due - testkit.Now(); wait > 0 {
			return min(wait, stopCheckInterval)
		}
		n, err := unix.Write(int(d.polls[p.to].Fd), p.data)
		if err == unix.EAGAIN {
			return time.Millisecond // the socket's send buffer is full
		}
		p.data = p.data[max(n, 0):]
		if err != nil || n == 0 {
			d.close(p.to)
		}
		if err != nil || len(p.data) == 0 {
			d.queue = d.queue[1:]
		}
	}
	return stopCheckInterval
}

// close closes socket i. Its index is not reused.
func (d *delayProxy) close(i int) {
	if fd := d.polls[i].Fd; fd >= 0 {
		_ = unix.Close(int(fd))
		d.polls[i].Fd = -1 // ppoll ignores a negative descriptor, and writes to it fail
	}
}
