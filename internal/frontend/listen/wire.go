package listen

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// Wire is a socket below TLS. TLS cannot continue a write that was cut short, so a server that does
// not want to wait for a slow client could not write at all. A Wire takes every write at once, and
// keeps what the kernel does not take until Flush. It is safe for concurrent use.
type Wire struct {
	net.Conn
	socket *rawio.Socket

	established atomic.Bool  // the handshake is complete
	received    atomic.Int64 // bytes read during the handshake

	mu struct {
		sync.Mutex
		left     []byte // written, and not taken by the kernel yet
		flushing bool   // Flush writes what was left before
	}
}

// maxLeft is what a Wire keeps at most. Writers stop while it keeps something; only answers of TLS
// itself come on top.
const maxLeft = 64 << 10

var (
	errOverrun       = errors.New("the client does not read what it asks for")
	errLongHandshake = fmt.Errorf("client handshake exceeds %d bytes", maxHandshakeBytes)
)

// newWire returns a Wire whose writes wait until hold is called.
func newWire(conn net.Conn) (*Wire, error) {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return nil, errors.New("no socket of the system")
	}
	socket, err := rawio.NewSocket(sc)
	if err != nil {
		return nil, err
	}
	return &Wire{Conn: conn, socket: socket}, nil
}

// hold marks the end of the handshake: writes no longer block, and reads are no longer limited.
func (w *Wire) hold() { w.established.Store(true) }

// NetConn is the socket.
func (w *Wire) NetConn() net.Conn { return w.Conn }

// Read waits for bytes of the client.
func (w *Wire) Read(p []byte) (int, error) {
	if w.established.Load() {
		return w.socket.Read(p)
	}
	left := maxHandshakeBytes - int(w.received.Load())
	if left == 0 {
		return 0, errLongHandshake
	}
	n, err := w.socket.Read(p[:min(len(p), left)])
	w.received.Add(int64(n))
	return n, err
}

// Write takes all of p.
func (w *Wire) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.established.Load() {
		return w.socket.Write(p)
	}
	n := 0
	if !w.mu.flushing && len(w.mu.left) == 0 {
		var err error
		if n, err = w.socket.TryWrite(p); err != nil || n == len(p) {
			return n, err
		}
	}
	if len(w.mu.left)+len(p)-n > maxLeft {
		return n, errOverrun
	}
	w.mu.left = append(w.mu.left, p[n:]...)
	return len(p), nil
}

// Held reports whether something waits for Flush.
func (w *Wire) Held() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.flushing || len(w.mu.left) > 0
}

// Flush waits until the kernel has taken everything. One goroutine at a time may call it. Close ends
// it.
func (w *Wire) Flush() error {
	for {
		w.mu.Lock()
		piece := w.mu.left
		w.mu.left, w.mu.flushing = nil, len(piece) > 0
		w.mu.Unlock()
		if len(piece) == 0 {
			return nil
		}
		if _, err := w.socket.Write(piece); err != nil {
			return err
		}
	}
}

// CloseWrite does nothing: the socket has a method of its own.
func (*Wire) CloseWrite() error { return nil }
