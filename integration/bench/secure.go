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

// secured is a system's port with TLS. Its other port stays open.
type secured struct {
	addr string
	tls  *tls.Config // of the load
}

// newCertificates returns the directives of a server with TLS but tls-port, and the configuration of
// its clients.
func newCertificates(tb testing.TB) (directives []string, client *tls.Config) {
	tb.Helper()
	ca, dir := authority.New(tb), tb.TempDir()
	ca.Write(tb, dir, authority.Want{Names: []string{"127.0.0.1"}})
	directives = append(authority.Directives(dir), "tls-auth-clients", "no")
	for i := 0; i < len(directives); i += 2 {
		directives[i] = "--" + directives[i]
	}
	return directives, ca.Client(tb)
}

// wire is the socket below TLS. A read that would have to wait fails with os.ErrDeadlineExceeded,
// after which TLS can go on.
type wire struct {
	net.Conn // nil: TLS needs the two methods below only
	fd       int
}

func (w wire) Read(p []byte) (int, error) {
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

// Write waits until the socket has taken all of p: requests are short.
func (w wire) Write(p []byte) (n int, err error) {
	for n < len(p) {
		m, err := unix.Write(w.fd, p[n:])
		switch {
		case errors.Is(err, unix.EAGAIN):
			poll := []unix.PollFd{{Fd: int32(w.fd), Events: unix.POLLOUT}}
			_, _ = unix.Poll(poll, -1) // the next write shows an error
		case err != nil && !errors.Is(err, unix.EINTR):
			return n, err
		}
		n += max(m, 0)
	}
	return n, nil
}

// secure begins TLS on a connection that still waits for the server.
func (c *conn) secure(cfg *tls.Config) error {
	c.tls = tls.Client(wire{fd: c.fd}, cfg)
	return c.tls.Handshake() //nolint:noctx // the server is on this machine
}

// read returns what has arrived, or unix.EAGAIN.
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

// write writes what the socket takes.
func (c *conn) write(p []byte) (int, error) {
	if c.tls == nil {
		return unix.Write(c.fd, p)
	}
	return c.tls.Write(p)
}
