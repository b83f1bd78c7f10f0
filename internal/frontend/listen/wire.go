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

// Wire is the socket underneath a TLS connection. crypto/tls cannot resume a partial write, which
// rules out ordinary non-blocking writes. A Wire therefore accepts every write in full. Whatever
// the kernel does not accept is buffered until Flush is called. It is safe for concurrent use.
type Wire struct {
	net.Conn
	socket *rawio.Socket

	established atomic.Bool  // the handshake is complete
	received    atomic.Int64 // bytes read during the handshake

	mu struct {
		sync.Mutex
		buffered []byte // not yet accepted by the kernel
		flushing bool   // Flush is writing earlier buffered data
	}
}

// maxBuffered limits the size of a Wire's buffer. The server stops writing replies while the buffer
// is non-empty, so only TLS control messages can grow it further.
const maxBuffered = 64 << 10

var (
	errOverrun       = errors.New("TLS write buffer is full: the client is not reading")
	errLongHandshake = fmt.Errorf("client's TLS handshake exceeds %d bytes", maxHandshakeBytes)
)

// newWire returns a Wire whose writes block until setEstablished is called.
func newWire(conn net.Conn) (*Wire, error) {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return nil, errors.New("connection has no file descriptor")
	}
	socket, err := rawio.NewSocket(sc)
	if err != nil {
		return nil, err
	}
	return &Wire{Conn: conn, socket: socket}, nil
}

// setEstablished marks the end of the handshake. From then on, writes do not block and
// maxHandshakeBytes no longer applies.
func (w *Wire) setEstablished() { w.established.Store(true) }

// NetConn returns the underlying connection.
func (w *Wire) NetConn() net.Conn { return w.Conn }

// Read reads from the client. Before the handshake completes, it enforces maxHandshakeBytes.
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

// Write writes or buffers all of p.
func (w *Wire) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.established.Load() {
		return w.socket.Write(p)
	}
	n := 0
	if !w.mu.flushing && len(w.mu.buffered) == 0 {
		var err error
		if n, err = w.socket.TryWrite(p); err != nil || n == len(p) {
			return n, err
		}
	}
	if len(w.mu.buffered)+len(p)-n > maxBuffered {
		return n, errOverrun
	}
	w.mu.buffered = append(w.mu.buffered, p[n:]...)
	return len(p), nil
}

// Held reports whether buffered data is waiting for Flush.
func (w *Wire) Held() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.flushing || len(w.mu.buffered) > 0
}

// Flush blocks until all buffered data is written or the Wire is closed. It must not be called
// concurrently.
func (w *Wire) Flush() error {
	for {
		w.mu.Lock()
		chunk := w.mu.buffered
		w.mu.buffered, w.mu.flushing = nil, len(chunk) > 0
		w.mu.Unlock()
		if len(chunk) == 0 {
			return nil
		}
		if _, err := w.socket.Write(chunk); err != nil {
			return err
		}
	}
}

// CloseWrite does nothing; callers half-close the underlying connection directly.
func (*Wire) CloseWrite() error { return nil }
