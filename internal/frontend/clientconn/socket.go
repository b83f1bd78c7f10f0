// Package clientconn implements the transport side of a client connection: a Socket that hides the
// differences between TCP, Unix, in-memory and TLS connections, and an Output that buffers replies
// for slow readers within memory limits. It does not depend on the protocol or on commands.
package clientconn

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// Socket is the connection to a client. Everything that depends on what kind of connection that
// is stands here: a TCP or unix socket, one in memory, or one that wraps another, as TLS does.
//
// A wrapper may hold bytes that the client has sent and that the kernel no longer has. Only the
// wrapper can be asked for them. Whether the client has hung up, only the kernel knows.
type Socket struct {
	conn    net.Conn
	inner   net.Conn      // what conn wraps, or conn itself
	kernel  *rawio.Socket // of inner; nil if that is in memory
	wrapped bool
	secure  bool     // it uses TLS
	below   retainer // what TLS writes to; nil if that waits for the client, as a plain wrapper does

	ahead []byte // what ReadAhead has read and Read has not returned
	ended error  // what ended ReadAhead; Read returns it behind ahead
}

// wrapper is a connection on top of another one. A tls.Conn is one.
type wrapper interface{ NetConn() net.Conn }

// retainer is a connection that takes every write at once, and keeps what the kernel does not take
// until Flush.
type retainer interface {
	Held() bool // something waits for Flush
	Flush() error
}

// NewSocket returns a Socket that takes ownership of conn.
func NewSocket(conn net.Conn) *Socket {
	s := &Socket{conn: conn, inner: conn}
	_, s.secure = conn.(*tls.Conn)
	for {
		if r, ok := s.inner.(retainer); ok {
			s.below = r
		}
		w, ok := s.inner.(wrapper)
		if !ok {
			break
		}
		s.inner, s.wrapped = w.NetConn(), true
	}
	if sc, ok := s.inner.(syscall.Conn); ok {
		s.kernel, _ = rawio.NewSocket(sc) // fails if the connection has ended
	}
	return s
}

// direct reports whether conn is the kernel's socket, so that bytes can go past package net.
func (s *Socket) direct() bool { return s.kernel != nil && !s.wrapped }

// Secure reports whether the connection uses TLS.
func (s *Socket) Secure() bool { return s.secure }

// Read waits for bytes of the client.
func (s *Socket) Read(p []byte) (int, error) {
	switch {
	case len(s.ahead) > 0:
		n := copy(p, s.ahead)
		if s.ahead = s.ahead[n:]; len(s.ahead) == 0 {
			s.ahead = nil
		}
		return n, nil
	case s.ended != nil:
		return 0, s.ended
	case s.direct():
		return s.kernel.Read(p)
	}
	return s.conn.Read(p)
}

// Write writes all of p, and what Held reports, however long that takes.
func (s *Socket) Write(p []byte) (n int, err error) {
	if s.below == nil {
		return s.conn.Write(p)
	}
	for {
		if err = s.below.Flush(); err != nil || n == len(p) {
			return n, err
		}
		var m int
		if m, err = s.conn.Write(p[n:min(len(p), n+recordSize)]); err != nil {
			return n + m, err
		}
		n += m
	}
}

// recordSize is what TLS encrypts at a time.
const recordSize = 16 << 10

// patient reports whether TryWrite can be used.
func (s *Socket) patient() bool { return s.below != nil || s.direct() }

// tryWrite writes what can be written without waiting. If Held reports true afterwards, the rest must
// be written by Write, even if there is none.
func (s *Socket) tryWrite(p []byte) (n int, err error) {
	if s.below == nil {
		return s.kernel.TryWrite(p)
	}
	for n < len(p) && err == nil && !s.below.Held() {
		var m int
		m, err = s.conn.Write(p[n:min(len(p), n+recordSize)])
		n += m
	}
	return n, err
}

// held reports whether the kernel has not taken everything that TryWrite has written.
func (s *Socket) held() bool { return s.below != nil && s.below.Held() }

const (
	aheadMax   = 4 << 10 // bytes that ReadAhead keeps
	aheadPiece = 256     // and reads at once: many clients may wait
)

// ReadAhead reads until Interrupt is called, aheadMax bytes are there, or the connection ends,
// which it reports. It may run in place of Read only.
func (s *Socket) ReadAhead() (ended bool) {
	buf := make([]byte, aheadPiece)
	for len(s.ahead) < aheadMax {
		n, err := s.conn.Read(buf[:min(len(buf), aheadMax-len(s.ahead))])
		s.ahead = append(s.ahead, buf[:n]...)
		if interrupted, ok := errors.AsType[net.Error](err); ok && interrupted.Timeout() {
			return false
		}
		if err != nil {
			s.ended = err
			return true
		}
	}
	return false
}

// Interrupt makes reads return at once, with what a wrapper holds or with an error, until Resume.
func (s *Socket) Interrupt() { _ = s.conn.SetReadDeadline(time.Unix(1, 0)) } // fails at the end

// ReadUntil makes reads return an error from an instant on, until Resume.
func (s *Socket) ReadUntil(t time.Time) { _ = s.conn.SetReadDeadline(t) } // as above

// Resume lets reads wait again.
func (s *Socket) Resume() { _ = s.conn.SetReadDeadline(time.Time{}) } // as above

// Unread reports whether the client has sent something that Read has not returned. Only the
// goroutine that reads may ask.
func (s *Socket) Unread() bool {
	if s.wrapped && len(s.ahead) == 0 && s.ended == nil {
		s.Interrupt()
		s.ReadAhead()
		s.Resume()
	}
	return len(s.ahead) > 0 || s.Arrived()
}

// Arrived reports whether the kernel has bytes that were not read. While Read waits that is all
// there can be. It is safe for concurrent use.
func (s *Socket) Arrived() (some bool) {
	s.control(func(fd uintptr) {
		n, err := peek(fd)
		some = err == nil && n > 0
	})
	return some
}

// peek checks for one readable byte without blocking or consuming it.
func peek(fd uintptr) (int, error) {
	var b [1]byte
	n, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return n, err
}

// HungUp reports whether the client has ended its side of the connection, even if unread bytes
// stand before the end. It is safe for concurrent use.
func (s *Socket) HungUp() (gone bool) {
	ended := s.control(func(fd uintptr) { gone = peerClosed(fd) })
	return gone || ended
}

// Cork holds back what is written from now on until CloseWrite or Close, so that the client gets
// the last reply and the end of the connection at once.
func (s *Socket) Cork() { s.control(cork) }

// Descriptor is the number of the connection's file, or -1 if it has none.
func (s *Socket) Descriptor() (n int) {
	n = -1
	s.control(func(fd uintptr) { n = int(fd) })
	return n
}

// control calls fn with the descriptor, if there is one. It reports whether the connection has
// ended.
func (s *Socket) control(fn func(fd uintptr)) (ended bool) {
	return s.kernel != nil && s.kernel.Control(fn) != nil
}

// CloseWrite ends our side of the connection; false if the connection can only be closed as a
// whole.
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

// Discard drops what the client sends until it ends the connection, or Close is called.
func (s *Socket) Discard() {
	s.Resume()
	_, _ = io.Copy(io.Discard, s.conn) // whatever ends it
}

// Close ends the connection, and what waits for it. It may be called again.
func (s *Socket) Close() { _ = s.conn.Close() } // nobody is left to get the error

// KeepAlive has the kernel probe an idle peer after period and, like Redis, three times more
// within another period.
func (s *Socket) KeepAlive(period time.Duration) {
	if tcp, ok := s.inner.(*net.TCPConn); ok {
		interval := max(period/3, time.Second)
		cfg := net.KeepAliveConfig{Enable: period > 0, Idle: period, Interval: interval, Count: 3}
		_ = tcp.SetKeepAliveConfig(cfg) // without it a dead peer is found later
	}
}

// SameMachine reports whether the client is on this machine.
func (s *Socket) SameMachine() bool {
	addr, ok := s.conn.RemoteAddr().(*net.TCPAddr)
	return !ok || addr.IP.IsLoopback()
}

// OnUnixSocket reports whether the client uses a unix socket.
func (s *Socket) OnUnixSocket() bool {
	_, ok := s.conn.LocalAddr().(*net.UnixAddr)
	return ok
}

// RemoteAddr is where the client comes from, as Redis shows it. For a unix socket that is the
// path of the socket, since the client's end has no name.
func (s *Socket) RemoteAddr() string {
	if s.OnUnixSocket() {
		return s.LocalAddr()
	}
	return showAddr(s.conn.RemoteAddr())
}

// LocalAddr is the address that the client connected to, as Redis shows it.
func (s *Socket) LocalAddr() string { return showAddr(s.conn.LocalAddr()) }

// showAddr appends the port 0 to the path of a unix socket.
func showAddr(a net.Addr) string {
	switch {
	case a == nil:
		return "?:0"
	case a.Network() == "unix":
		return a.String() + ":0"
	}
	return a.String()
}
