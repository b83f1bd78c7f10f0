package listen

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// MaxHandshakes is the upper limit for NewHandshakes. Together with maxHandshakeBytes it bounds
	// the memory that anonymous peers can hold.
	MaxHandshakes = 1024
	// maxHandshakeBytes is how much a client may send during its handshake. A hello and a chain of
	// four RSA-4096 certificates take about 9 KiB; crypto/tls alone would buffer over 256 KiB.
	maxHandshakeBytes = 24 << 10
	// shakeBound is how long a handshake may take. When all places are taken, one that has taken
	// shakeGrace ends in favour of the next, and one in which the client has said nothing after
	// silentGrace.
	shakeBound  = 5 * time.Second
	shakeGrace  = time.Second
	silentGrace = 100 * time.Millisecond
	// reportPeriod is how often failures are logged.
	reportPeriod = time.Minute
)

// Secure is a listener that hands out connections once their TLS handshake is complete. Handshakes
// do not hold up each other. It is safe for concurrent use.
type Secure struct {
	net.Listener
	Failed atomic.Int64 // handshakes

	config func() *tls.Config
	places *Handshakes
	log    *slog.Logger

	begin    sync.Once
	loop     sync.WaitGroup // accept
	done     chan accepted
	closed   chan struct{}
	end      sync.Once
	reported atomic.Int64 // when a failure was logged, clock.Mono; 0 for never
}

// Handshakes are the places for handshakes that are under way. A process has few descriptors left
// for connections that it does not know yet, so its listeners share them.
type Handshakes struct {
	limit int

	mu struct {
		sync.Mutex
		shaking []*handshake // the oldest first
	}
	left chan struct{} // holds one token after a handshake has ended
}

// NewHandshakes returns a pool that allows limit concurrent handshakes, from 1 to MaxHandshakes.
// Stalled handshakes delay other clients only while they fill the pool.
func NewHandshakes(limit int) *Handshakes {
	return &Handshakes{limit: limit, left: make(chan struct{}, 1)}
}

// accepted is a result of Accept.
type accepted struct {
	conn net.Conn
	err  error
}

// handshake is one that is under way.
type handshake struct {
	net.Conn               // a *Wire if it is a socket of the system
	began    time.Duration // clock.Mono
	at       *Secure
}

// silent reports whether the client has sent nothing yet.
func (h *handshake) silent() bool {
	w, ok := h.Conn.(*Wire)
	return ok && w.received.Load() == 0
}

// NewSecure adds TLS to a listener, and takes it over. config is called for each connection.
func NewSecure(l net.Listener, config func() *tls.Config, places *Handshakes, log *slog.Logger) *Secure {
	return &Secure{Listener: l, config: config, places: places, log: log, done: make(chan accepted), closed: make(chan struct{})}
}

// Accept returns the next connection, a *tls.Conn.
func (l *Secure) Accept() (net.Conn, error) {
	l.begin.Do(func() { l.loop.Go(l.accept) })
	select {
	case a := <-l.done:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close closes the listener and the connections whose handshake is under way. Then the port is free.
func (l *Secure) Close() error {
	l.end.Do(func() { close(l.closed) })
	err := l.Listener.Close() // ends accept
	l.begin.Do(func() {})     // it cannot begin any more
	l.loop.Wait()             // the socket stays open while it is used
	l.places.mu.Lock()
	defer l.places.mu.Unlock()
	for _, h := range l.places.mu.shaking {
		if h.at == l {
			_ = h.Close() // its goroutine ends
		}
	}
	return err
}

// accept begins a handshake with each client until the listener is closed.
func (l *Secure) accept() {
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
			go l.shake(h)
		}
	}
}

// deliver hands a result to Accept, and reports whether somebody took it.
func (l *Secure) deliver(a accepted) bool {
	select {
	case l.done <- a:
		return true
	case <-l.closed:
		return false
	}
}

// enter waits for a place among the handshakes. It returns nil if the listener is closed meanwhile.
func (l *Secure) enter(conn net.Conn) *handshake {
	h := &handshake{Conn: conn, began: clock.Mono(), at: l}
	if w, err := newWire(conn); err == nil {
		h.Conn = w
	}
	for {
		wait := l.places.room(h)
		if wait == 0 {
			return h
		}
		t := time.NewTimer(wait)
		select {
		case <-l.closed:
			t.Stop()
			_ = conn.Close() // it was never used
			return nil
		case <-l.places.left:
		case <-t.C:
		}
		t.Stop()
	}
}

// room adds a handshake, if need be in place of another one. If there is no place it returns how long
// to wait for the next one.
func (p *Handshakes) room(next *handshake) (wait time.Duration) {
	now := clock.Mono()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.shaking) >= p.limit {
		wait = shakeGrace
		for i, h := range p.mu.shaking {
			grace := shakeGrace
			if h.silent() {
				grace = silentGrace
			}
			left := h.began + grace - now
			if left <= 0 {
				_ = h.Close() // its goroutine ends
				p.mu.shaking = slices.Delete(p.mu.shaking, i, i+1)
				wait = 0
				break
			}
			wait = min(wait, left)
		}
		if wait > 0 {
			return wait
		}
	}
	p.mu.shaking = append(p.mu.shaking, next)
	return 0
}

// leave gives the place of a handshake to others.
func (p *Handshakes) leave(h *handshake) {
	p.mu.Lock()
	p.mu.shaking = slices.DeleteFunc(p.mu.shaking, func(other *handshake) bool { return other == h })
	p.mu.Unlock()
	select {
	case p.left <- struct{}{}:
	default:
	}
}

// shake completes a handshake and hands out the connection.
func (l *Secure) shake(h *handshake) {
	defer l.places.leave(h)
	select {
	case <-l.closed: // perhaps after Close has looked for handshakes
		_ = h.Close() // it was never used
		return
	default:
	}
	limit := time.AfterFunc(shakeBound, func() { _ = h.Close() })
	conn := tls.Server(h.Conn, l.config())
	err := conn.Handshake() //nolint:noctx // shakeBound ends it
	if !limit.Stop() && err == nil {
		err = errors.New("the handshake took too long")
	}
	if err != nil {
		_ = h.Close() // it is of no use
		l.report(h, err)
		return
	}
	if w, ok := h.Conn.(*Wire); ok {
		w.hold()
	}
	if !l.deliver(accepted{conn: conn}) {
		_ = h.Close() // likewise
	}
}

// report counts a failed handshake, and logs one a minute: anybody can cause them. Connections that
// say nothing are those of load balancers.
func (l *Secure) report(h *handshake, err error) {
	if errors.Is(err, io.EOF) && h.silent() {
		return
	}
	failed, now, last := l.Failed.Add(1), int64(clock.Mono()), l.reported.Load()
	if (last == 0 || now-last > int64(reportPeriod)) && l.reported.CompareAndSwap(last, now) {
		l.log.Warn("a TLS handshake of a client has failed", "from", h.RemoteAddr(), "to", l.Addr(), "err", err, "failed_so_far", failed)
	}
}
