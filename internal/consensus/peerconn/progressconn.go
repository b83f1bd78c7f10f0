package peerconn

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// progressConn extends deadlines while data is still being delivered. Raft sets one deadline for a
// request and its response regardless of size, so on a slow network it would otherwise retry a
// large entry forever.
type progressConn struct {
	net.Conn
	timeout time.Duration       // maximum time without progress
	unacked func() (int, error) // bytes that the remote host has not acknowledged
}

func withProgress(conn net.Conn, timeout time.Duration) net.Conn {
	raw, ok := conn.(*rawConn)
	if !ok {
		return conn
	}
	return &progressConn{conn, timeout, func() (left int, err error) {
		failed := raw.socket.Control(func(fd uintptr) { left, err = unackedBytes(fd) })
		return left, errors.Join(failed, err)
	}}
}

// Write extends the deadline whenever it expires after a partial write.
func (c *progressConn) Write(b []byte) (n int, err error) {
	for {
		m, err := c.Conn.Write(b[n:])
		n += m
		if m == 0 || !errors.Is(err, os.ErrDeadlineExceeded) || c.extend() != nil {
			return n, err
		}
	}
}

// Read extends the deadline while previously written data is still being acknowledged.
func (c *progressConn) Read(b []byte) (int, error) {
	for last := 0; ; {
		n, err := c.Conn.Read(b)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		left, failed := c.unacked()
		if failed != nil || left == last || c.extend() != nil {
			return n, err
		}
		last = left
	}
}

func (c *progressConn) extend() error { return c.SetDeadline(clock.Deadline(c.timeout)) }
