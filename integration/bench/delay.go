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

// distance puts time between the nodes of a cluster: they connect to each other through it,
// and it delivers what they send after a delay. (Kernels may lack netem, which does the same.)
// One thread does all of it, to leave the processors to the nodes. It waits in ppoll, because
// timers of Go round short delays up to a millisecond.
type distance struct {
	delay   time.Duration // in each direction
	ports   []int         // where nodes reach the node with that index
	targets []string      // and where that node listens
	stopped atomic.Bool

	polls []unix.PollFd // listeners by node, then one end of a connection each
	other []int         // by index in polls: the other end
	queue []parcel      // by due time, as the delay is always the same
}

// parcel is on its way to the end with index to.
type parcel struct {
	to   int
	data []byte // nil if the sender has closed its end
	due  time.Duration
}

// idle is how often a distance looks whether it was stopped.
const idle = 100 * time.Millisecond

// newDistance listens for size nodes. roundTrip is the delay of both directions together.
func newDistance(h *host, size int, roundTrip time.Duration) *distance {
	d := &distance{delay: roundTrip / 2, other: make([]int, size)}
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
	if err := unix.Bind(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return -1, err
	}
	return fd, unix.Listen(fd, 64)
}

// peers are the nodes as the directive of that name has them.
func (d *distance) peers() string {
	list := make([]string, len(d.ports))
	for i, port := range d.ports {
		list[i] = fmt.Sprintf("n%d=%s", i+1, testkit.Loopback(port))
	}
	return strings.Join(list, ",")
}

// open carries what nodes send until the host closes.
func (d *distance) open(h *host, nodes []*testkit.Node) {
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

func (d *distance) run() {
	runtime.LockOSThread() // it ends with this goroutine
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	buf := make([]byte, readBytes)
	for !d.stopped.Load() {
		timeout := unix.NsecToTimespec(int64(d.deliver()))
		if _, err := unix.Ppoll(d.polls, &timeout, nil); err != nil {
			continue // interrupted
		}
		for i := range d.polls {
			switch {
			case d.polls[i].Revents == 0:
			case i < len(d.targets):
				d.accept(i)
			default:
				d.take(i, buf)
			}
		}
	}
	for i := range d.polls {
		d.close(i)
	}
}

// accept connects a node that has connected to the node with index i.
func (d *distance) accept(i int) {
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
	d.other = append(d.other, first+1, first)
}

// take reads what a node has sent.
func (d *distance) take(from int, buf []byte) {
	n, err := unix.Read(int(d.polls[from].Fd), buf)
	if err == unix.EAGAIN || err == unix.EINTR {
		return
	}
	p := parcel{to: d.other[from], due: testkit.Now() + d.delay}
	if n > 0 {
		p.data = bytes.Clone(buf[:n])
	} else {
		d.close(from)
	}
	d.queue = append(d.queue, p)
}

// deliver sends what is due, and returns the time until more is.
func (d *distance) deliver() time.Duration {
	for len(d.queue) > 0 {
		p := &d.queue[0]
		if wait := p.due - testkit.Now(); wait > 0 {
			return min(wait, idle)
		}
		n, err := unix.Write(int(d.polls[p.to].Fd), p.data)
		if err == unix.EAGAIN {
			return time.Millisecond // the node is slow to read
		}
		p.data = p.data[max(n, 0):]
		if err != nil || n == 0 {
			d.close(p.to)
		}
		if err != nil || len(p.data) == 0 {
			d.queue = d.queue[1:]
		}
	}
	return idle
}

// close closes an end. Its index stays taken.
func (d *distance) close(i int) {
	if fd := d.polls[i].Fd; fd >= 0 {
		_ = unix.Close(int(fd))
		d.polls[i].Fd = -1 // ppoll skips it, and writes to it fail
	}
}
