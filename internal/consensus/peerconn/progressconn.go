package peerconn

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// patientConn is a connection for raft's requests. raft sets one deadline for a request and its
// answer, however large they are. On a slow network a large entry takes longer, and raft would send
// it again for ever. Here the deadline ends only a request that makes no progress.
type patientConn struct {
	net.Conn
	patience time.Duration       // without progress
	unsent   func() (int, error) // bytes that the other machine has not acknowledged
}

// patient makes conn patient, if the system can say how much of what was written has arrived.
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

// Write writes all of b, for as long as some of it can be written.
func (c *patientConn) Write(b []byte) (n int, err error) {
	for {
		m, err := c.Conn.Write(b[n:])
		n += m
		if m == 0 || !errors.Is(err, os.ErrDeadlineExceeded) || c.extend() != nil {
			return n, err
		}
	}
}

// Read waits for longer while what was written before still makes progress.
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
