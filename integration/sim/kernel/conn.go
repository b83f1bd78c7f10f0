//go:build linux

package kernel

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Approximations of Linux's TCP defaults.
const (
	window         = 1 << 20 // how many bytes may be written but not yet read
	minRetransmit  = 200 * time.Millisecond
	maxRetransmit  = 2 * time.Minute
	defaultTimeout = 15 * time.Minute // for unacknowledged data
	keepAlive      = 20 * time.Second // until an idle connection detects that its peer has vanished
)

// segment is the data of one write, or a FIN if data is nil.
type segment struct {
	data    []byte
	arrives time.Time
}

// conn is one end of a TCP connection. Acknowledgments are not simulated, so data that crosses a
// link is delivered even if the reverse link is cut.
type conn struct {
	owner   *Process
	port    uint16
	peer    *conn
	timeout time.Duration // how long data may remain unsent

	received []segment // in flight or not yet read
	unsent   []segment // dropped by the network and awaiting retransmission
	unread   int       // bytes that this end has written and the peer has not read
	shutDown bool      // the FIN has been queued
	closed   bool
	err      error // the connection was reset or has timed out

	reader, writer waiter
}

// waiter blocks a Read or a Write until its deadline or until the connection's state changes.
type waiter struct {
	sync.Mutex // serializes calls, as package net does
	deadline   time.Time
	timer      *time.Timer
	waiting    bool
}

// wakeAt schedules a wakeup for the earlier of t and the deadline. A zero time means never.
func (w *waiter) wakeAt(t time.Time) {
	if t.IsZero() || !w.deadline.IsZero() && w.deadline.Before(t) {
		t = w.deadline
	}
	if w.waiting && !t.IsZero() {
		w.timer.Reset(time.Until(t))
	}
}

func (w *waiter) wake() { w.wakeAt(time.Now()) }

func (w *waiter) wait(until time.Time) {
	w.waiting = true
	w.timer.Stop()
	w.wakeAt(until)
	<-w.timer.C
	w.waiting = false
}

func (w *waiter) setDeadline(t time.Time) {
	w.deadline = t
	w.wake()
}

func newConn(owner *Process, port uint16, timeout time.Duration) *conn {
	c := &conn{owner: owner, port: port, timeout: cmp.Or(timeout, defaultTimeout)}
	c.reader.timer, c.writer.timer = time.NewTimer(0), time.NewTimer(0)
	owner.conns = append(owner.conns, c)
	return c
}

// check returns the error, if any, with which w's Read or Write must fail.
func (c *conn) check(op string, w *waiter) error {
	err := c.err
	switch {
	case c.closed:
		err = net.ErrClosed
	case !w.deadline.IsZero() && !time.Now().Before(w.deadline):
		err = os.ErrDeadlineExceeded
	case err == nil:
		return nil
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) Read(p []byte) (n int, err error) {
	c.reader.Lock()
	defer c.reader.Unlock()
	for len(p) > 0 {
		if err := c.check("read", &c.reader); err != nil {
			return 0, err
		}
		var next time.Time
		if len(c.received) > 0 {
			if next = c.received[0].arrives; !next.After(time.Now()) {
				return c.consume(p)
			}
		}
		c.reader.wait(next)
	}
	return 0, nil
}

// consume moves the data that has arrived to p.
func (c *conn) consume(p []byte) (n int, err error) {
	if c.received[0].data == nil {
		return 0, io.EOF
	}
	for len(c.received) > 0 && n < len(p) {
		s := &c.received[0]
		if s.data == nil || s.arrives.After(time.Now()) {
			break
		}
		copied := copy(p[n:], s.data)
		n += copied
		if s.data = s.data[copied:]; len(s.data) == 0 {
			c.received = c.received[1:]
		}
	}
	if c.peer.unread >= window {
		c.peer.writer.wake()
	}
	c.peer.unread -= n
	return n, nil
}

func (c *conn) Write(p []byte) (n int, err error) {
	c.writer.Lock()
	defer c.writer.Unlock()
	for {
		if err := c.check("write", &c.writer); err != nil || n == len(p) {
			return n, err
		}
		if c.shutDown {
			return n, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
		}
		room := min(window-c.unread, len(p)-n)
		if room == 0 {
			c.writer.wait(time.Time{})
			continue
		}
		c.unread += room
		c.send(bytes.Clone(p[n : n+room]))
		n += room
	}
}

func (c *conn) send(data []byte) {
	if c.unsent = append(c.unsent, segment{data: data}); len(c.unsent) == 1 {
		c.transmit(time.Now(), minRetransmit)
	}
}

// transmit sends the unsent segments, the first of which has been waiting since the given time. If
// the network drops one, transmit retries with exponential backoff until the connection times out.
func (c *conn) transmit(since time.Time, backoff time.Duration) {
	for ; len(c.unsent) > 0; c.unsent = c.unsent[1:] {
		s := c.unsent[0]
		delay, ok := c.owner.host.kernel.transit(c.owner.host, c.peer.owner.host, len(s.data))
		left := c.timeout - time.Since(since)
		switch {
		case left <= 0:
			c.fail(syscall.ETIMEDOUT)
			c.vanish()
			return
		case !ok:
			later(min(backoff, left), func() { c.transmit(since, min(2*backoff, maxRetransmit)) })
			return
		case c.peer.closed || c.peer.err != nil:
			c.resetAfter(2 * delay)
		default:
			s.arrives = time.Now().Add(delay)
			if c.peer.received = append(c.peer.received, s); len(c.peer.received) == 1 {
				c.peer.reader.wakeAt(s.arrives)
			}
		}
	}
}

// resetAfter delivers the RST with which the peer answers data that it cannot accept. The RST does
// not overtake data that is already in flight.
func (c *conn) resetAfter(d time.Duration) {
	for _, s := range c.received {
		d = max(d, time.Until(s.arrives)+time.Microsecond)
	}
	later(d, func() {
		if c.owner.host.kernel.Link(c.peer.owner.host, c.owner.host).Cuts == 0 {
			c.fail(syscall.ECONNRESET)
		}
	})
}

// vanish makes the peer's keepalive probes fail, because this end has gone without notice.
func (c *conn) vanish() { later(keepAlive, func() { c.peer.fail(syscall.ETIMEDOUT) }) }

func (c *conn) fail(err error) {
	c.err, c.received, c.unsent = cmp.Or(c.err, err), nil, nil
	c.reader.wake()
	c.writer.wake()
}

// CloseWrite shuts down the sending side.
func (c *conn) CloseWrite() error {
	if !c.shutDown && c.err == nil {
		c.shutDown = true
		c.send(nil)
	}
	return nil
}

func (c *conn) Close() error {
	if c.closed {
		return net.ErrClosed
	}
	c.owner.conns = slices.DeleteFunc(c.owner.conns, func(other *conn) bool { return other == c })
	if c.owner.host.off {
		c.fail(net.ErrClosed)
		c.vanish()
	} else if c.peer.unread > 0 {
		c.peer.resetAfter(c.owner.host.kernel.Latency())
	}
	_ = c.CloseWrite()
	c.closed, c.received = true, nil
	c.reader.wake()
	c.writer.wake()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error  { c.reader.setDeadline(t); return nil }
func (c *conn) SetWriteDeadline(t time.Time) error { c.writer.setDeadline(t); return nil }

func (c *conn) SetDeadline(t time.Time) error {
	c.reader.setDeadline(t)
	c.writer.setDeadline(t)
	return nil
}

func (c *conn) LocalAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.owner.host.Addr, c.port))
}

func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }
