package listen

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

const (
	// MaxHandshakes is the largest limit that may be passed to NewHandshakes. Together with
	// maxHandshakeBytes, it bounds the memory that unauthenticated peers can consume.
	MaxHandshakes = 1024
	// maxHandshakeBytes limits what a client may send during its handshake. A ClientHello and four
	// RSA-4096 certificates take about 9 KiB; crypto/tls alone would buffer over 256 KiB.
	maxHandshakeBytes = 24 << 10
	// handshakeTimeout limits how long a handshake may wait for its client in total. When the pool
	// is full, the handshake can be evicted after handshakeGrace. The server's own delay counts
	// toward neither.
	handshakeTimeout = 5 * time.Second
	handshakeGrace   = time.Second
	// backlogPause is how often a full pool checks whether the server has caught up.
	backlogPause = 10 * time.Millisecond
	// reportPeriod is the minimum interval between log messages about failed handshakes.
	reportPeriod = time.Minute
)

// TLS is a listener that returns connections after their TLS handshake has completed. Handshakes
// run concurrently. It is safe for concurrent use.
type TLS struct {
	net.Listener
	Failed atomic.Int64
	// OnInvalidCertificate, if not nil, is called for each client whose certificate is rejected. It
	// must be set before the first call of Accept, and must not block.
	OnInvalidCertificate func(client net.Addr)

	config func() *tls.Config
	pool   *Handshakes
	log    *slog.Logger

	startOnce sync.Once
	loop      sync.WaitGroup // the accept goroutine
	done      chan accepted
	closed    chan struct{}
	closeOnce sync.Once
	reported  atomic.Int64 // clock.Mono time of the last logged failure, or 0
}

// Handshakes limits the number of TLS handshakes in progress. All listeners share one pool because
// only a few file descriptors are reserved for connections that are not yet established. While the
// pool is full, new connections wait in the kernel's accept queue.
type Handshakes struct {
	limit int
	queue *certs.HandshakeQueue

	mu struct {
		sync.Mutex
		pending []*handshake // oldest first
	}
	freed chan struct{} // signaled when a handshake finishes
}

// NewHandshakes returns a pool that allows the given number of concurrent handshakes, which must be
// between 1 and MaxHandshakes. Stalled handshakes delay other clients only when they fill the pool.
func NewHandshakes(limit int) *Handshakes {
	cpus := max(1, runtime.GOMAXPROCS(0)-1) // one CPU stays free for connected clients
	return &Handshakes{limit: limit, queue: certs.NewHandshakeQueue(cpus), freed: make(chan struct{}, 1)}
}

type accepted struct {
	conn net.Conn
	err  error
}

// handshake is the connection underneath a tls.Conn. It enforces handshakeTimeout.
type handshake struct {
	*certs.QueuedConn // wraps a *Wire if the connection has a file descriptor
	listener          *TLS
	ended             bool // set before the connection is shared
}

// Read implements net.Conn.
func (h *handshake) Read(p []byte) (int, error) {
	h.setDeadline()
	return h.QueuedConn.Read(p)
}

// Write implements net.Conn.
func (h *handshake) Write(p []byte) (int, error) {
	h.setDeadline()
	return h.QueuedConn.Write(p)
}

// setDeadline gives the client the rest of handshakeTimeout for the next read or write.
func (h *handshake) setDeadline() {
	if !h.ended {
		_ = h.SetDeadline(clock.Deadline(handshakeTimeout - h.Stalled(clock.Mono()))) // fails only if closed
	}
}

func (h *handshake) end() {
	h.ended = true
	h.EndHandshake()
	_ = h.SetDeadline(time.Time{}) // fails only if closed
}

func (h *handshake) silent() bool {
	w, ok := h.Conn.(*Wire)
	return ok && w.received.Load() == 0
}

// NewTLS wraps l in TLS and takes ownership of it. config is called for each connection.
func NewTLS(l net.Listener, config func() *tls.Config, pool *Handshakes, log *slog.Logger) *TLS {
	return &TLS{Listener: l, config: config, pool: pool, log: log, done: make(chan accepted), closed: make(chan struct{})}
}

// Accept returns the next connection, a *tls.Conn.
func (l *TLS) Accept() (net.Conn, error) {
	l.startOnce.Do(func() { l.loop.Go(l.accept) })
	select {
	case a := <-l.done:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close closes the listener and aborts pending handshakes. The port is free when it returns.
func (l *TLS) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	err := l.Listener.Close() // unblocks the accept goroutine
	l.startOnce.Do(func() {}) // keeps the accept goroutine from starting later
	l.loop.Wait()             // the socket is not released until the accept goroutine exits
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	for _, h := range l.pool.mu.pending {
		if h.listener == l {
			_ = h.Close() // unblocks the handshake goroutine
		}
	}
	return err
}

func (l *TLS) accept() {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			l.deliver(accepted{err: err})
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		if h := l.enter(conn); h != nil {
			go l.handshake(h)
		}
	}
}

// deliver passes a result to Accept. It returns false if the listener was closed first.
func (l *TLS) deliver(a accepted) bool {
	select {
	case l.done <- a:
		return true
	case <-l.closed:
		return false
	}
}

// enter waits for a slot in the handshake pool. It returns nil if the listener is closed first.
func (l *TLS) enter(conn net.Conn) *handshake {
	if w, err := newWire(conn); err == nil {
		conn = w
	}

	for {
		// Wrap starts the client's time, which must not include the wait for a slot.
		h := &handshake{QueuedConn: l.pool.queue.Wrap(conn), listener: l}
		wait := l.pool.tryAdd(h)
		if wait == 0 {
			return h
		}
		t := time.NewTimer(wait)
		select {
		case <-l.closed:
			t.Stop()
			_ = conn.Close()
			return nil
		case <-l.pool.freed:
		case <-t.C:
		}
		t.Stop()
	}
}

// tryAdd adds a handshake to the pool, evicting a stalled one if necessary. It returns 0 on
// success, and otherwise how long to wait before retrying.
func (p *Handshakes) tryAdd(next *handshake) (wait time.Duration) {
	busy := p.queue.Backlog() > 0

	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.pending) < p.limit {
		p.mu.pending = append(p.mu.pending, next)
		return 0
	}

	// If the server is the bottleneck, an eviction would discard work only to lengthen the queue.
	if busy {
		return backlogPause
	}

	now := clock.Mono()
	wait = handshakeGrace
	for i, h := range p.mu.pending {
		left := handshakeGrace - h.Stalled(now)
		if left <= 0 {
			_ = h.Close() // unblocks the handshake goroutine
			p.mu.pending = append(slices.Delete(p.mu.pending, i, i+1), next)
			return 0
		}
		wait = min(wait, left)
	}
	return wait
}

func (p *Handshakes) leave(h *handshake) {
	p.mu.Lock()
	p.mu.pending = slices.DeleteFunc(p.mu.pending, func(other *handshake) bool { return other == h })
	p.mu.Unlock()
	wake.Notify(p.freed)
}

func (l *TLS) handshake(h *handshake) {
	defer l.pool.leave(h)
	select {
	case <-l.closed: // Close may have scanned the pool before h was added
		_ = h.Close()
		return
	default:
	}

	conn := tls.Server(h, l.config())
	err := conn.Handshake() //nolint:noctx // h sets deadlines
	h.end()
	if err != nil {
		_ = h.Close()
		l.report(h, err)
		return
	}
	if w, ok := h.Conn.(*Wire); ok {
		w.setEstablished()
	}
	if !l.deliver(accepted{conn: conn}) {
		_ = h.Close()
	}
}

// report records a failed handshake. It logs at most once a minute because any peer can cause
// failures. Connections that close without sending data, such as health checks, are ignored.
func (l *TLS) report(h *handshake, err error) {
	if errors.Is(err, io.EOF) && h.silent() {
		return
	}
	if _, invalid := errors.AsType[*tls.CertificateVerificationError](err); invalid && l.OnInvalidCertificate != nil {
		l.OnInvalidCertificate(h.RemoteAddr())
	}

	failed, now, last := l.Failed.Add(1), int64(clock.Mono()), l.reported.Load()
	if (last == 0 || now-last > int64(reportPeriod)) && l.reported.CompareAndSwap(last, now) {
		l.log.Warn("client TLS handshake failed", "from", h.RemoteAddr(), "to", l.Addr(), "err", err, "total_failures", failed)
	}
}
