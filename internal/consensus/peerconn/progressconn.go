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
type patientConn struct {
	net.Conn
	patience time.Duration       // maximum time without progress
	unsent   func() (int, error) // bytes that the remote host has not acknowledged
}

// withProgress wraps conn in a progressConn if it is a TCP socket.
func patient(conn net.Conn, timeout time.Duration) net.Conn {
	quiet, ok := conn.(*quietConn)
	if !ok {
		return conn
	}
	return &patientConn{conn, timeout, func() (left int, err error) {
		failed := quiet.socket.Control(func(fd uintptr) { left, err = unackedBytes(fd) })
		return left, errors.Join(failed, err)
	}}
}

// Write extends the deadline whenever it expires after a partial write.
func (c *patientConn) Write(b []byte) (n int, err error) {
	for {
		m, err := c.Conn.Write(b[n:])
		n += m
		if m == 0 || !errors.Is(err, os.ErrDeadlineExceeded) || c.extend() != nil {
			return n, err
		}
	}
}

// Read extends the deadline while previously written data is still being acknowledged.
func (c *patientConn) Read(b []byte) (int, error) {
	for last := 0; ; {
		n, err := c.Conn.Read(b)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		left, failed := c.unsent()
		if failed != nil || left == last || c.extend() != nil {
			return n, err
		}
		last = left
	}
}

func (c *patientConn) extend() error { return c.SetDeadline(clock.In(c.patience)) }
