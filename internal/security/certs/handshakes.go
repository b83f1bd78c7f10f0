package certs

import (
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// oldestEvery is how often the oldest new handshake is served instead of the newest.
const oldestEvery = 8

var errHungUp = errors.New("connection closed before the server could answer its TLS handshake")

// HandshakeQueue limits the CPUs that inbound TLS handshakes use, because any unauthenticated peer
// can start one, and each takes a millisecond or more with RSA. A handshake computes only while it
// has a turn, and has no turn while it waits for its client. It is safe for concurrent use.
//
// Handshakes that have already had a turn go first, so that the work done for them is not lost. New
// ones are served newest first: in arrival order, an overloaded server would reach each client just
// as that client times out. Some turns go to the oldest, so that none starves.
type HandshakeQueue struct {
	mu struct {
		sync.Mutex
		free int // unused turns; 0 if any handshake is waiting
		// Each waiting handshake has a channel, which is closed to give it a turn. Both lists are
		// in arrival order.
		started, fresh []chan struct{}
		served         int // counts first turns, to choose between the oldest and the newest
	}
}

// NewHandshakeQueue returns a queue that lets the given number of handshakes compute at a time.
func NewHandshakeQueue(cpus int) *HandshakeQueue {
	q := new(HandshakeQueue)
	q.mu.free = cpus
	return q
}

// Backlog returns the number of handshakes that are waiting for their first turn.
func (q *HandshakeQueue) Backlog() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.mu.fresh)
}

// request returns a channel that is closed once the caller has a turn.
func (q *HandshakeQueue) request(started bool) chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()

	turn := make(chan struct{})
	switch {
	case q.mu.free > 0:
		q.mu.free--
		close(turn)
	case started:
		q.mu.started = append(q.mu.started, turn)
	default:
		q.mu.fresh = append(q.mu.fresh, turn)
	}
	return turn
}

// decline passes on a first turn without counting it, so the next handshake comes from the same end
// of the queue. Each turn of the oldest thus clears out a whole run of clients that have timed out.
func (q *HandshakeQueue) decline() {
	q.mu.Lock()
	q.mu.served--
	q.mu.Unlock()

	q.release()
}

// release passes the caller's turn to the next handshake.
func (q *HandshakeQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()

	switch {
	case len(q.mu.started) > 0:
		close(q.mu.started[0])
		q.mu.started = slices.Delete(q.mu.started, 0, 1)
	case len(q.mu.fresh) > 0:
		q.mu.served++
		next := len(q.mu.fresh) - 1
		if q.mu.served%oldestEvery == 0 {
			next = 0
		}
		close(q.mu.fresh[next])
		q.mu.fresh = slices.Delete(q.mu.fresh, next, next+1)
	default:
		q.mu.free++
	}
}

// QueuedConn is the connection underneath a TLS server. Until EndHandshake is called, Read returns
// data only once the handshake has a turn, and the turn lasts until the next Read or Write. Those
// two methods must not be called concurrently during the handshake.
type QueuedConn struct {
	net.Conn
	queue   *HandshakeQueue
	started bool // the handshake has had a turn
	hasTurn atomic.Bool
	ended   atomic.Bool

	stall struct {
		sync.Mutex
		total  time.Duration // duration of the earlier waits
		active bool          // the handshake is waiting for the client
		since  time.Duration // clock.Mono when that wait began
	}
}

// Wrap returns the connection to pass to tls.Server. The caller must call EndHandshake or Close
// when the handshake has ended. A client that has disconnected is detected only if conn is a
// socket, or leads to one through NetConn methods.
func (q *HandshakeQueue) Wrap(conn net.Conn) *QueuedConn {
	c := &QueuedConn{Conn: conn, queue: q}
	c.beginStall() // the client speaks first
	return c
}

// Read implements net.Conn. It fails if the client disconnects before the handshake's first turn.
func (c *QueuedConn) Read(p []byte) (int, error) {
	if c.ended.Load() {
		return c.Conn.Read(p)
	}

	n, err := c.awaitClient(c.Conn.Read, p)
	if err != nil {
		return n, err
	}

	<-c.queue.request(c.started)

	// A client may send its last handshake message and a command and then disconnect, so only the
	// first turn depends on the client's presence.
	if !c.started && hungUp(c.Conn) {
		c.queue.decline()
		return 0, errHungUp
	}
	c.started = true
	c.hasTurn.Store(true)

	if c.ended.Load() { // a concurrent Close found no turn to release
		c.endTurn()
		return 0, net.ErrClosed
	}
	return n, nil
}

// Write implements net.Conn.
func (c *QueuedConn) Write(p []byte) (int, error) {
	if c.ended.Load() {
		return c.Conn.Write(p)
	}
	return c.awaitClient(c.Conn.Write, p)
}

// awaitClient performs a read or write, which the client can delay at will.
func (c *QueuedConn) awaitClient(transfer func([]byte) (int, error), p []byte) (int, error) {
	c.endTurn()
	c.beginStall()
	defer c.endStall()
	return transfer(p)
}

func (c *QueuedConn) beginStall() {
	c.stall.Lock()
	defer c.stall.Unlock()
	if !c.stall.active {
		c.stall.active, c.stall.since = true, clock.Mono()
	}
}

func (c *QueuedConn) endStall() {
	c.stall.Lock()
	defer c.stall.Unlock()
	c.stall.active = false
	c.stall.total += clock.Mono() - c.stall.since
}

// hungUp reports whether either side has closed the socket underneath conn.
func hungUp(conn net.Conn) bool {
	switch conn := conn.(type) {
	case syscall.Conn:
		socket, err := rawio.NewSocket(conn)
		return err != nil || socket.HungUp()
	case interface{ NetConn() net.Conn }:
		return hungUp(conn.NetConn())
	}
	return false
}

func (c *QueuedConn) endTurn() {
	if c.hasTurn.Swap(false) {
		c.queue.release()
	}
}

// Stalled returns how long the handshake has waited for the client in total by now, a clock.Mono
// time. It excludes the time spent in the queue. It is safe for concurrent use.
func (c *QueuedConn) Stalled(now time.Duration) time.Duration {
	c.stall.Lock()
	defer c.stall.Unlock()

	if c.stall.active {
		return c.stall.total + now - c.stall.since
	}
	return c.stall.total
}

// EndHandshake gives up the current turn and lets all further I/O bypass the queue. It is
// idempotent.
func (c *QueuedConn) EndHandshake() {
	c.ended.Store(true)
	c.endTurn()
}

// Close implements net.Conn. It is safe for concurrent use.
func (c *QueuedConn) Close() error {
	defer c.EndHandshake()
	return c.Conn.Close()
}

// NetConn returns the underlying connection.
func (c *QueuedConn) NetConn() net.Conn { return c.Conn }

// CloseWrite does nothing; callers half-close the underlying connection directly.
func (*QueuedConn) CloseWrite() error { return nil }
