//go:build linux

package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// requestBytes is the approximate total size of the prebuilt requests, which are sent
	// repeatedly and cover the key range.
	requestBytes = 64 << 20
	// stallTimeout is how long the server may go without replying before the measurement fails.
	stallTimeout = 10 * time.Second
	readBytes    = 256 << 10
)

// load is a load generator that keeps one pipeline in flight per connection. Because it shares the
// CPUs with the servers, it drives all connections from a single thread and reads the clock only
// once per epoll wakeup. Latency is measured from sending a pipeline to receiving its last reply.
type load struct {
	epoll    int
	conns    []*conn
	batches  [][]byte // encoded pipelines, sent round-robin
	replies  int      // replies expected per batch
	commands int      // commands per batch, excluding WAITs
	buf      []byte
	hist     *hdrhistogram.Histogram // latency in µs
	done     int64                   // commands completed while recording
	record   bool
	// fresh, if not nil, replaces batches. It builds the next batch of c in c.batch.
	fresh func(c *conn) []byte
	open  bool  // batches are sent on a schedule rather than after each reply
	idle  []int // if open, the connections that have no batch in flight
}

// conn is a client connection of the load generator.
type conn struct {
	fd      int
	tls     *tls.Conn     // nil without TLS
	next    int           // index of the next batch to send
	batch   []byte        // buffer for load.fresh
	out     []byte        // unsent remainder of the current batch
	parser  parser        // counts replies
	sent    time.Duration // when the current batch was sent or scheduled
	waiting bool          // registered for EPOLLOUT because the send buffer is full
}

// newLoad builds the requests and connects to addr, using TLS if tlsConfig is not nil.
func newLoad(addr string, tlsConfig *tls.Config, o op, c cell, opts options) (*load, error) {
	l := &load{
		replies: c.pipeline, commands: c.pipeline,
		buf: make([]byte, readBytes), hist: hdrhistogram.New(1, time.Minute.Microseconds(), 3),
	}
	if value := strings.Repeat("v", opts.size); o.pair == nil {
		l.batches = buildBatches(o, c.pipeline, opts)
	} else {
		l.replies *= 2
		l.generate(func(b []byte) []byte { return o.pair(b, value) })
	}
	if o.newKeys {
		l.generate(func(b []byte) []byte {
			return o.build(b, keyName(opts.keys+rand.IntN(1<<40)), "") //nolint:gosec // not security-sensitive
		})
	}
	if o.acknowledge != nil {
		l.consume(o, c.pipeline, strings.Repeat("v", opts.size))
	}
	if o.perCommand != nil {
		l.replies *= 2
	}
	if o.perBatch != nil {
		l.replies++
	}
	var err error
	if l.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, err
	}
	for i := range c.connections {
		conn, err := connect(addr, tlsConfig)
		if err != nil {
			l.close()
			return nil, err
		}
		conn.next = i * len(l.batches) / c.connections
		l.conns = append(l.conns, conn)
		event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(i)}
		if err := unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, conn.fd, &event); err != nil {
			l.close()
			return nil, err
		}
	}
	return l, nil
}

// generate makes l build each batch when it is sent, by calling add once for each command.
func (l *load) generate(add func(b []byte) []byte) {
	l.fresh = func(c *conn) []byte {
		b := c.batch[:0]
		for range l.commands {
			b = add(b)
		}
		return b
	}
}

// buildBatches encodes pipelines with random keys. The seed is fixed so that every system receives
// the same requests.
func buildBatches(o op, pipeline int, opts options) [][]byte {
	random := rand.New(rand.NewPCG(1, uint64(pipeline))) //nolint:gosec // must be reproducible
	value := strings.Repeat("v", opts.size)
	one := len(o.build(nil, keyName(opts.keys), value))
	count := max(requestBytes/(one*pipeline), 64)
	count = min(count, max(4*opts.keys/pipeline, 64))
	batches := make([][]byte, count)
	for i := range batches {
		var b []byte
		for range pipeline {
			b = o.build(b, keyName(random.IntN(opts.keys)), value)
			if o.perCommand != nil {
				b = o.perCommand(b)
			}
		}
		if o.perBatch != nil {
			b = o.perBatch(b)
		}
		batches[i] = b
	}
	return batches
}

func keyName(i int) string { return "key:" + strconv.Itoa(1_000_000+i) }

// connect dials addr over IPv4 or IPv6 and puts the socket in non-blocking mode.
func connect(addr string, tlsConfig *tls.Config) (*conn, error) {
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, err
	}
	family, to := sockaddr(tcp)
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	c := &conn{fd: fd}
	err = unix.Connect(fd, to)
	if err == nil {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
	}
	if err == nil && tlsConfig != nil {
		err = c.handshake(tlsConfig)
	}
	if err == nil {
		err = unix.SetNonblock(fd, true)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	return c, nil
}

// sockaddr converts tcp to an address family and socket address. IPv6 zones are ignored because the
// servers are local.
func sockaddr(tcp *net.TCPAddr) (family int, to unix.Sockaddr) {
	if ip := tcp.IP.To4(); ip != nil {
		return unix.AF_INET, &unix.SockaddrInet4{Port: tcp.Port, Addr: [4]byte(ip)}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Port: tcp.Port, Addr: [16]byte(tcp.IP.To16())}
}

func (l *load) close() {
	for _, c := range l.conns {
		_ = unix.Close(c.fd)
	}
	_ = unix.Close(l.epoll)
}

// begin sends the first batch on every connection.
func (l *load) begin() error {
	now := testkit.Now()
	for i := range l.conns {
		if err := l.sendNext(i, now); err != nil {
			return err
		}
	}
	return nil
}

// run generates load for d. Replies are counted only if record is set.
func (l *load) run(d time.Duration, record bool) error {
	l.record = record
	events := make([]unix.EpollEvent, len(l.conns))
	now := testkit.Now()
	end, lastReply := now+d, now
	for now < end {
		n, err := unix.EpollWait(l.epoll, events, 100)
		if err != nil && err != unix.EINTR {
			return err
		}
		now = testkit.Now()
		for i := range max(n, 0) {
			lastReply = now
			if err := l.serve(int(events[i].Fd), events[i].Events, now); err != nil {
				return err
			}
		}
		if now-lastReply > stallTimeout {
			return fmt.Errorf("no reply for %v", stallTimeout)
		}
	}
	return nil
}

// serve handles the epoll events of connection i.
func (l *load) serve(i int, events uint32, now time.Duration) error {
	c := l.conns[i]
	if events&unix.EPOLLOUT != 0 {
		if err := l.flush(i); err != nil {
			return err
		}
	}
	if events&^unix.EPOLLOUT == 0 {
		return nil
	}
	// With TLS, keep reading, because epoll does not report data that crypto/tls has buffered.
	for more := true; more; more = c.tls != nil && c.parser.complete < l.replies {
		n, err := c.read(l.buf)
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
			break
		}
		if err != nil {
			return err
		}
		if n == 0 {
			return fmt.Errorf("the server closed a connection")
		}
		if err := c.parser.feed(l.buf[:n]); err != nil {
			return err
		}
	}
	if c.parser.complete < l.replies {
		return nil
	}
	c.parser.complete -= l.replies
	if l.record {
		l.done += int64(l.commands)
		if err := l.hist.RecordValues((now - c.sent).Microseconds(), int64(l.commands)); err != nil {
			return err
		}
	}
	if l.open {
		l.idle = append(l.idle, i)
		return nil
	}
	return l.sendNext(i, now)
}

func (l *load) sendNext(i int, now time.Duration) error {
	c := l.conns[i]
	if c.sent = now; l.fresh != nil {
		c.batch = l.fresh(c)
		c.out = c.batch
	} else {
		c.out, c.next = l.batches[c.next], (c.next+1)%len(l.batches)
	}
	return l.flush(i)
}

// flush writes as much pending data as the socket accepts. serve sends the rest when the socket
// becomes writable.
func (l *load) flush(i int) error {
	c := l.conns[i]
	for len(c.out) > 0 {
		n, err := c.write(c.out)
		if errors.Is(err, unix.EAGAIN) {
			return l.watch(i, true)
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		c.out = c.out[max(n, 0):]
	}
	return l.watch(i, false)
}

// watch enables or disables EPOLLOUT notifications for connection i.
func (l *load) watch(i int, out bool) error {
	c := l.conns[i]
	if c.waiting == out {
		return nil
	}
	c.waiting = out
	event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(i)}
	if out {
		event.Events |= unix.EPOLLOUT
	}
	return unix.EpollCtl(l.epoll, unix.EPOLL_CTL_MOD, c.fd, &event)
}
