//go:build linux

package main

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// tlsEndpoint is a system's TLS port. The plaintext port stays open.
type tlsEndpoint struct {
	addr string
	tls  *tls.Config // client configuration
}

// newCertificates generates certificates. It returns the server's TLS flags (all but tls-port) and
// the matching client configuration.
func newCertificates(tb testing.TB) (directives []string, client *tls.Config) {
	tb.Helper()
	ca, dir := authority.New(tb), tb.TempDir()
	ca.Write(tb, dir, authority.CertSpec{Names: []string{"127.0.0.1"}})
	directives = append(authority.Directives(dir), "tls-auth-clients", "no")
	for i := 0; i < len(directives); i += 2 {
		directives[i] = "--" + directives[i]
	}
	return directives, ca.Client(tb)
}

// rawConn is the socket underlying a TLS connection. A read that would block returns
// os.ErrDeadlineExceeded, which crypto/tls treats as recoverable.
type rawConn struct {
	net.Conn // nil; crypto/tls only calls Read and Write
	fd       int
}

func (w rawConn) Read(p []byte) (int, error) {
	n, err := unix.Read(w.fd, p)
	switch {
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
		return 0, os.ErrDeadlineExceeded
	case err != nil:
		return 0, err
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

// Write blocks until all of p is written, which is acceptable because requests are short.
func (w rawConn) Write(p []byte) (n int, err error) {
	for n < len(p) {
		m, err := unix.Write(w.fd, p[n:])
		switch {
		case errors.Is(err, unix.EAGAIN):
			poll := []unix.PollFd{{Fd: int32(w.fd), Events: unix.POLLOUT}}
			_, _ = unix.Poll(poll, -1) // the next write reports any error
		case err != nil && !errors.Is(err, unix.EINTR):
			return n, err
		}
		n += max(m, 0)
	}
	return n, nil
}

// handshake performs the TLS handshake. The socket must still be in blocking mode.
func (c *conn) handshake(cfg *tls.Config) error {
	c.tls = tls.Client(rawConn{fd: c.fd}, cfg)
	return c.tls.Handshake() //nolint:noctx // the server is local
}

// read reads the available data, or returns unix.EAGAIN if there is none.
func (c *conn) read(p []byte) (int, error) {
	if c.tls == nil {
		return unix.Read(c.fd, p)
	}
	n, err := c.tls.Read(p)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return n, unix.EAGAIN
	case errors.Is(err, io.EOF):
		return n, nil
	}
	return n, err
}

// write writes as much of p as the socket accepts.
func (c *conn) write(p []byte) (int, error) {
	if c.tls == nil {
		return unix.Write(c.fd, p)
	}
	return c.tls.Write(p)
}
