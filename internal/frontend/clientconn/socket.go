// Package clientconn implements the transport side of a client connection: a Socket that hides the
// differences between TCP, Unix, in-memory and TLS connections, and an Output that buffers replies
// for slow readers within memory limits. It does not depend on the protocol or on commands.
package clientconn

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// Socket is a client connection over TCP, a Unix socket or an in-memory pipe, possibly wrapped by
// another protocol such as TLS.
//
// A wrapper may buffer input that the kernel no longer holds, so checks for unread input must
// consult the wrapper. Only the kernel can report a hang-up.
type Socket struct {
	conn     net.Conn
	inner    net.Conn      // innermost connection; conn itself if not wrapped
	kernel   *rawio.Socket // raw access to the innermost connection; nil if it is in-memory
	wrapped  bool
	secure   bool
	writeBuf bufferedConn // write buffer underneath TLS; nil if writes to conn may block

	ahead   []byte // buffered by ReadAhead or AwaitInput, not yet returned by Read
	readErr error  // error from either; Read returns it after the buffered input
}

// wrapper is a connection layered on another one, such as a tls.Conn.
type wrapper interface{ NetConn() net.Conn }

// bufferedConn is a connection whose writes never block. Whatever the kernel does not accept is
// buffered until Flush is called.
type bufferedConn interface {
	Held() bool // reports whether data is buffered
	Flush() error
}

// NewSocket returns a Socket that takes ownership of conn.
func NewSocket(conn net.Conn) *Socket {
	s := &Socket{conn: conn, inner: conn}
	_, s.secure = conn.(*tls.Conn)
	for {
		if r, ok := s.inner.(bufferedConn); ok {
			s.writeBuf = r
		}
		w, ok := s.inner.(wrapper)
		if !ok {
			break
		}
		s.inner, s.wrapped = w.NetConn(), true
	}
	if sc, ok := s.inner.(syscall.Conn); ok {
		s.kernel, _ = rawio.NewSocket(sc) // on error the connection is already closed
	}
	return s
}

// isRaw reports whether conn is an unwrapped kernel socket, so that I/O can bypass package net.
func (s *Socket) isRaw() bool { return s.kernel != nil && !s.wrapped }

// Secure reports whether the connection uses TLS.
func (s *Socket) Secure() bool { return s.secure }

// Certificate returns the client's certificate, or nil unless it has presented one that was
// verified.
func (s *Socket) Certificate() *x509.Certificate {
	if conn, ok := s.conn.(*tls.Conn); ok {
		if chains := conn.ConnectionState().VerifiedChains; len(chains) > 0 {
			return chains[0][0]
		}
	}
	return nil
}

// Read implements io.Reader. It first returns any input buffered by ReadAhead.
func (s *Socket) Read(p []byte) (int, error) {
	switch {
	case len(s.ahead) > 0:
		n := copy(p, s.ahead)
		if s.ahead = s.ahead[n:]; len(s.ahead) == 0 {
			s.ahead = nil
		}
		return n, nil
	case s.readErr != nil:
		return 0, s.readErr
	case s.isRaw():
		return s.kernel.Read(p)
	}
	return s.conn.Read(p)
}

// Write blocks until it has written p and any data buffered by earlier writes.
func (s *Socket) Write(p []byte) (n int, err error) {
	if s.writeBuf == nil {
		return s.conn.Write(p)
	}
	for {
		if err = s.writeBuf.Flush(); err != nil || n == len(p) {
			return n, err
		}
		var m int
		if m, err = s.conn.Write(p[n:min(len(p), n+recordSize)]); err != nil {
			return n + m, err
		}
		n += m
	}
}

// recordSize is the maximum payload of a TLS record.
const recordSize = 16 << 10

func (s *Socket) canTryWrite() bool { return s.writeBuf != nil || s.isRaw() }

// tryWrite writes as much of p as it can without blocking. If hasBuffered reports true afterwards,
// the caller must call Write, even if all of p was accepted.
func (s *Socket) tryWrite(p []byte) (n int, err error) {
	if s.writeBuf == nil {
		return s.kernel.TryWrite(p)
	}
	for n < len(p) && err == nil && !s.writeBuf.Held() {
		var m int
		m, err = s.conn.Write(p[n:min(len(p), n+recordSize)])
		n += m
	}
	return n, err
}

// hasBuffered reports whether data accepted by tryWrite has yet to reach the kernel.
func (s *Socket) hasBuffered() bool { return s.writeBuf != nil && s.writeBuf.Held() }

const (
	maxReadAhead   = 4 << 10 // limit on the bytes that ReadAhead buffers
	readAheadChunk = 256     // bytes per read; small because many clients may be blocked
)

// ReadAhead buffers input until Interrupt is called, the buffer is full or the connection closes.
// It reports whether the connection closed. It must not run concurrently with Read.
func (s *Socket) ReadAhead() (closed bool) {
	buf := make([]byte, readAheadChunk)
	for len(s.ahead) < maxReadAhead {
		n, err := s.conn.Read(buf[:min(len(buf), maxReadAhead-len(s.ahead))])
		s.ahead = append(s.ahead, buf[:n]...)
		if interrupted, ok := errors.AsType[net.Error](err); ok && interrupted.Timeout() {
			return false
		}
		if err != nil {
			s.readErr = err
			return true
		}
	}
	return false
}

// AwaitInput blocks until Read would not, without needing a buffer for the input. It must not run
// concurrently with Read.
func (s *Socket) AwaitInput() {
	if len(s.ahead) > 0 {
		return
	}
	first := make([]byte, 1)
	n, err := s.Read(first)
	s.ahead = first[:n]
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		s.readErr = err
	}
}

// Interrupt makes reads non-blocking until Resume is called. Such a read returns any data that a
// wrapper has buffered, or else a timeout error.
func (s *Socket) Interrupt() { _ = s.conn.SetReadDeadline(time.Unix(1, 0)) } // fails only if closed

// SetReadDeadline makes reads fail after time t, until Resume is called.
func (s *Socket) SetReadDeadline(t time.Time) { _ = s.conn.SetReadDeadline(t) } // fails only if closed

// Resume clears the read deadline.
func (s *Socket) Resume() { _ = s.conn.SetReadDeadline(time.Time{}) } // fails only if closed

// HasUnread reports whether the client has sent data that Read has not returned yet. Only the
// reading goroutine may call it.
func (s *Socket) HasUnread() bool {
	if s.wrapped && len(s.ahead) == 0 && s.readErr == nil {
		s.Interrupt()
		s.ReadAhead()
		s.Resume()
	}
	return len(s.ahead) > 0 || s.Readable()
}

// Readable reports whether the kernel holds unread data. While Read is blocked, no other layer can
// have data buffered. It is safe for concurrent use.
func (s *Socket) Readable() (readable bool) {
	s.control(func(fd uintptr) {
		n, err := peek(fd)
		readable = err == nil && n > 0
	})
	return readable
}

func peek(fd uintptr) (int, error) {
	var b [1]byte
	n, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return n, err
}

// HungUp reports whether the client has closed its side of the connection. On Linux this works even
// if unread data remains. It is safe for concurrent use.
func (s *Socket) HungUp() bool { return s.kernel != nil && s.kernel.HungUp() }

// Cork delays further output until CloseWrite or Close, so that the client receives the last reply
// and the EOF together.
func (s *Socket) Cork() { s.control(cork) }

// Descriptor returns the connection's file descriptor, or -1 if it has none.
func (s *Socket) Descriptor() (n int) {
	n = -1
	s.control(func(fd uintptr) { n = int(fd) })
	return n
}

// control calls fn with the file descriptor, unless the connection has none or is closed.
func (s *Socket) control(fn func(fd uintptr)) {
	if s.kernel != nil {
		_ = s.kernel.Control(fn) // fails only if closed
	}
}

// CloseWrite shuts down the write side of the connection and reports whether it succeeded.
func (s *Socket) CloseWrite() bool {
	for conn := s.conn; ; {
		half, ok := conn.(interface{ CloseWrite() error })
		if !ok || half.CloseWrite() != nil {
			return false
		}
		w, ok := conn.(wrapper)
		if !ok {
			return true
		}
		conn = w.NetConn()
	}
}

// Discard drops input until the client disconnects or Close is called.
func (s *Socket) Discard() {
	s.Resume()
	_, _ = io.Copy(io.Discard, s.conn) // any error means the connection is done
}

// Close closes the connection and interrupts blocked I/O. It is idempotent.
func (s *Socket) Close() { _ = s.conn.Close() } // the caller cannot act on an error

// KeepAlive configures TCP keepalive as Redis does: once the connection has been idle for the given
// period, three probes are sent over a second period of the same length. Zero disables keepalive.
func (s *Socket) KeepAlive(period time.Duration) {
	if tcp, ok := s.inner.(*net.TCPConn); ok {
		interval := max(period/3, time.Second)
		cfg := net.KeepAliveConfig{Enable: period > 0, Idle: period, Interval: interval, Count: 3}
		_ = tcp.SetKeepAliveConfig(cfg) // best effort
	}
}

// IsLocal reports whether the client runs on the same host.
func (s *Socket) IsLocal() bool {
	addr, ok := s.conn.RemoteAddr().(*net.TCPAddr)
	return !ok || addr.IP.IsLoopback()
}

// IsUnix reports whether the connection uses a Unix socket.
func (s *Socket) IsUnix() bool {
	_, ok := s.conn.LocalAddr().(*net.UnixAddr)
	return ok
}

// RemoteAddr returns the client's address in Redis's format. The client end of a Unix socket is
// unnamed, so the socket path is used instead.
func (s *Socket) RemoteAddr() string {
	if s.IsUnix() {
		return s.LocalAddr()
	}
	return formatAddr(s.conn.RemoteAddr())
}

// LocalAddr returns the address that the client connected to, in Redis's format.
func (s *Socket) LocalAddr() string { return formatAddr(s.conn.LocalAddr()) }

// formatAddr formats a as Redis does, with port 0 appended to Unix socket paths.
func formatAddr(a net.Addr) string {
	switch {
	case a == nil:
		return "?:0"
	case a.Network() == "unix":
		return a.String() + ":0"
	}
	return a.String()
}
