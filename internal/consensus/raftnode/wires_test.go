package raftnode_test

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/internal/testkit"
)

// latency is how long data takes to cross a wire, unless the wire is slowed down.
const latency = 100 * time.Microsecond

// wires is an in-memory network between test nodes. Traffic between two nodes can be held in either
// direction to simulate a partition. Held bytes arrive once the partition heals.
type wires struct {
	moved wake.Signal // broadcast whenever traffic is held or released

	mu        sync.Mutex
	held      map[route]bool
	delay     map[route]time.Duration
	listeners map[string]*listener // the last listener at each address, which may be closed
}

// route is one direction between two nodes.
type route struct{ from, to string }

func newWires() *wires {
	return &wires{held: map[route]bool{}, delay: map[route]time.Duration{}, listeners: map[string]*listener{}}
}

func (w *wires) set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	w.moved.Broadcast()
}

// hold blocks traffic in one direction.
func (w *wires) hold(from, to string) { w.set(func() { w.held[route{from, to}] = true }) }

// slow delays traffic in one direction.
func (w *wires) slow(from, to string, d time.Duration) {
	w.set(func() { w.delay[route{from, to}] = d })
}

// isolate blocks all traffic between a node and the given others.
func (w *wires) isolate(id string, others ...string) {
	for _, o := range others {
		w.hold(id, o)
		w.hold(o, id)
	}
}

// heal removes all blocks and delays.
func (w *wires) heal() {
	w.set(func() {
		clear(w.held)
		clear(w.delay)
	})
}

func (w *wires) state(r route) (held bool, delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.held[r], cmp.Or(w.delay[r], latency)
}

// pass waits until traffic may flow. It returns false if done is closed first.
func (w *wires) pass(r route, done <-chan struct{}) bool {
	for {
		moved := w.moved.Next()
		if held, _ := w.state(r); !held {
			return true
		}
		select {
		case <-moved:
		case <-done:
			return false
		}
	}
}

// freeAddr returns an address that nothing listens on.
func (w *wires) freeAddr() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	addr := testkit.Loopback(1000 + len(w.listeners))
	w.listeners[addr] = nil
	return addr
}

// listener returns the function that opens node id's listener at addr.
func (w *wires) listener(id, addr string) func() ([]net.Listener, error) {
	return func() ([]net.Listener, error) {
		at, err := net.ResolveTCPAddr("tcp", addr)
		l := &listener{id: id, addr: at, accepted: make(chan net.Conn)}
		l.ctx, l.cancel = context.WithCancel(context.Background())
		w.set(func() { w.listeners[addr] = l })
		return []net.Listener{l}, err
	}
}

// dialer returns the dial function for node id.
func (w *wires) dialer(id string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) { return w.dial(ctx, id, addr) }
}

func (w *wires) dial(ctx context.Context, id, addr string) (net.Conn, error) {
	pause(latency)
	w.mu.Lock()
	l := w.listeners[addr]
	w.mu.Unlock()
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	if l == nil {
		return nil, refused
	}
	forth, back := route{id, l.id}, route{l.id, id}
	if !w.pass(forth, ctx.Done()) || !w.pass(back, ctx.Done()) {
		return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
	}
	a, b := &wire{wires: w, route: forth}, &wire{wires: w, route: back}
	select {
	case l.accepted <- &conn{in: a, out: b, addr: l.addr}:
		return &conn{in: b, out: a, addr: l.addr}, nil
	case <-l.ctx.Done():
		return nil, refused
	case <-ctx.Done():
		return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
	}
}

type listener struct {
	id       string
	addr     net.Addr
	accepted chan net.Conn
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return l.addr }
func (l *listener) Close() error   { l.cancel(); return nil }

// wire is one direction of a connection. Its queue is unbounded, so senders do not notice when
// traffic is held.
type wire struct {
	wires   *wires
	route   route
	changed wake.Signal

	mu       sync.Mutex
	queue    []packet
	deadline time.Time // for reads
	closed   bool      // the reader has closed the connection
}

type packet struct {
	data    []byte // nil at the end of the stream
	arrival time.Time
}

func (w *wire) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	w.changed.Broadcast()
}

func (w *wire) send(data []byte) {
	_, delay := w.wires.state(w.route)
	w.update(func() { w.queue = append(w.queue, packet{data, time.Now().Add(delay)}) })
}

// receive reads without blocking. If it has no result, it returns when to try again at the latest.
func (w *wire) receive(b []byte) (n int, retry time.Time, err error) {
	held, _ := w.wires.state(w.route)
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	switch {
	case w.closed:
		return 0, retry, net.ErrClosed
	case !w.deadline.IsZero() && !now.Before(w.deadline):
		return 0, retry, os.ErrDeadlineExceeded
	case held || len(w.queue) == 0:
		return 0, w.deadline, nil
	case now.Before(w.queue[0].arrival):
		return 0, w.queue[0].arrival, nil
	case w.queue[0].data == nil:
		return 0, retry, io.EOF
	}
	n = copy(b, w.queue[0].data)
	if w.queue[0].data = w.queue[0].data[n:]; len(w.queue[0].data) == 0 {
		w.queue = w.queue[1:]
	}
	return n, retry, nil
}

// conn is one end of a connection.
type conn struct {
	in, out *wire
	addr    net.Addr
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		changed, moved := c.in.changed.Next(), c.in.wires.moved.Next()
		n, retry, err := c.in.receive(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		var timeout <-chan time.Time
		if !retry.IsZero() {
			timeout = time.After(time.Until(retry))
		}
		select {
		case <-changed:
		case <-moved:
		case <-timeout:
		}
	}
}

func (c *conn) Write(b []byte) (int, error) {
	c.in.mu.Lock()
	closed := c.in.closed
	c.in.mu.Unlock()
	if closed {
		return 0, net.ErrClosed
	}
	if len(b) > 0 {
		c.out.send(bytes.Clone(b))
	}
	return len(b), nil
}

func (c *conn) Close() error {
	c.in.update(func() { c.in.closed = true })
	c.out.send(nil)
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.deadline = t })
	return nil
}

func (c *conn) SetDeadline(t time.Time) error  { return c.SetReadDeadline(t) }
func (*conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr            { return c.addr }
func (c *conn) RemoteAddr() net.Addr           { return c.addr }
