//go:build linux

package main

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"time"
	"unsafe"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// randomKey is replaced with the number of a random key, padded with zeros to the same length.
	// redis-benchmark uses the same placeholder.
	randomKey = "__rand_int__"
	// stallTimeout is how long the server may go without replying before the measurement fails.
	stallTimeout = 10 * time.Second
	readBytes    = 256 << 10
)

// load is a load generator with at most one pipeline in flight per connection. Because it shares
// the CPUs with the servers, it works like redis-benchmark: one thread drives all connections, and
// overwrites the keys in a prebuilt request. Its system calls bypass the Go scheduler, whose
// monitor thread would otherwise wake up all the time.
type load struct {
	epoll    int
	conns    []conn
	idle     []int      // the connections that have no pipeline in flight
	request  []byte     // one pipeline
	slots    []int      // offsets of randomKey in request
	nextKey  func() int // returns the number for the next slot
	commands int        // per pipeline, excluding WAIT
	replies  int        // per pipeline
	random   *rand.Rand
	buf      []byte
	events   []unix.EpollEvent
	start    time.Time               // of the current run
	hist     *hdrhistogram.Histogram // latency of each pipeline in µs
}

// conn is a client connection. Its socket is in blocking mode, and is read only when it is ready.
type conn struct {
	fd     int
	parser parser
	due    time.Duration // when the current pipeline was due, relative to load.start
}

// newLoad connects to addr until h is closed. Each pipeline repeats command, and ends with a WAIT
// for one replica if the job's system requires it.
func newLoad(h *host, addr string, command []string, j *job) *load {
	l := &load{
		request: bytes.Repeat(testkit.AppendCommand(nil, command...), j.Pipeline), commands: j.Pipeline, replies: j.Pipeline,
		random: rand.New(rand.NewPCG(1, 1)), //nolint:gosec // every system receives the same requests
		buf:    make([]byte, readBytes), events: make([]unix.EpollEvent, j.Connections), hist: hdrhistogram.New(1, time.Hour.Microseconds(), 3),
	}
	l.nextKey = func() int { return l.random.IntN(j.Keys) }
	for i := range l.request {
		if bytes.HasPrefix(l.request[i:], []byte(randomKey)) {
			l.slots = append(l.slots, i)
		}
	}
	if j.System.Wait {
		l.request, l.replies = testkit.AppendCommand(l.request, "WAIT", "1", "0"), l.replies+1
	}
	open := func(fd int, err error) int {
		h.must(err)
		h.Cleanup(func() { _ = unix.Close(fd) })
		return fd
	}
	l.epoll = open(unix.EpollCreate1(unix.EPOLL_CLOEXEC))
	to := netip.MustParseAddrPort(addr)
	for i := range j.Connections {
		fd := open(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
		h.must(unix.Connect(fd, &unix.SockaddrInet4{Port: int(to.Port()), Addr: to.Addr().As4()}))
		h.must(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1))
		h.must(unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(i)}))
		l.conns, l.idle = append(l.conns, conn{fd: fd}), append(l.idle, i)
	}
	return l
}

// run generates load for d and waits for the last reply. It returns the throughput and the latency,
// and the number of commands.
//
// If rate is 0, the loop is closed: a pipeline is due as soon as a connection is idle. Otherwise,
// pipelines become due at random instants, at that mean rate per second. A pipeline waits for an
// idle connection, as in an application's pool, and its latency counts from the time at which it
// was due. A stall therefore counts toward every request that it delays, which avoids coordinated
// omission.
func (l *load) run(d time.Duration, rate int) (s page.Sample, commands int64, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// By default, the kernel may delay a wakeup by 50 µs, which would count as latency.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	l.hist.Reset()
	l.start = time.Now()
	var due, sent time.Duration // of the next and of the last pipeline
	for err == nil && (due < d || len(l.idle) < len(l.conns)) {
		now, ready := time.Since(l.start), due < d && len(l.idle) > 0
		switch {
		case ready && rate == 0:
			due, sent, err = now, now, l.send(now)
		case ready && due <= now:
			sent, err = now, l.send(due)
			due += time.Duration(l.random.ExpFloat64() * float64(time.Second) / float64(rate))
		case ready:
			err = l.poll(due - now)
		case now-sent > stallTimeout:
			err = fmt.Errorf("no reply for %v", stallTimeout)
		default:
			err = l.poll(time.Second)
		}
	}
	commands = l.hist.TotalCount() * int64(l.commands)
	s.PerSecond = int64(float64(commands) / time.Since(l.start).Seconds())
	s.P50, s.P99 = l.hist.ValueAtQuantile(50), l.hist.ValueAtQuantile(99)
	return s, commands, err
}

// send sends a pipeline with new keys on the connection that has been idle for the longest time.
func (l *load) send(due time.Duration) error {
	c := &l.conns[l.idle[0]]
	c.due, l.idle = due, l.idle[1:]
	for _, at := range l.slots {
		for i, n := len(randomKey)-1, l.nextKey(); i >= 0; i, n = i-1, n/10 {
			l.request[at+i] = '0' + byte(n%10)
		}
	}
	for rest := l.request; len(rest) > 0; {
		n, err := transfer(unix.SYS_WRITE, c.fd, rest)
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// poll waits up to timeout for replies and reads them.
func (l *load) poll(timeout time.Duration) error {
	limit := unix.NsecToTimespec(int64(timeout))
	//nolint:gosec // the kernel writes at most len(l.events) events
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT2, uintptr(l.epoll), uintptr(unsafe.Pointer(&l.events[0])), uintptr(len(l.events)), uintptr(unsafe.Pointer(&limit)), 0, 0)
	if errno == unix.EINTR {
		return nil
	} else if errno != 0 {
		return fmt.Errorf("epoll_pwait2 (requires Linux 5.11): %w", errno)
	}
	for _, e := range l.events[:n] {
		c := &l.conns[e.Fd]
		n, err := transfer(unix.SYS_READ, c.fd, l.buf)
		if err == nil {
			err = c.parser.feed(l.buf[:n])
		}
		if err == nil && c.parser.complete == l.replies {
			c.parser.complete, l.idle = 0, append(l.idle, int(e.Fd))
			err = l.hist.RecordValue((time.Since(l.start) - c.due).Microseconds())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// transfer reads or writes a socket once. It returns 0 if a signal has interrupted the call.
func transfer(call uintptr, fd int, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b))) //nolint:gosec // b has that length
	switch {
	case errno == unix.EINTR:
		return 0, nil
	case errno != 0:
		return 0, errno
	case n == 0:
		return 0, errors.New("the server closed a connection")
	}
	return int(n), nil
}
