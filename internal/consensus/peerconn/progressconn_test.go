package peerconn

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// slowConn accepts a few bytes per deadline period, and delivers them over the following periods.
type slowConn struct {
	net.Conn
	accepts  int // total number of bytes that Write accepts
	inFlight int
	delivers int // bytes delivered per period
	responds bool
}

func (c *slowConn) SetDeadline(time.Time) error { return nil }

func (c *slowConn) Write(b []byte) (int, error) {
	n := min(len(b), c.accepts, 10)
	c.accepts -= n
	c.inFlight += n
	if n < len(b) {
		return n, os.ErrDeadlineExceeded
	}
	return n, nil
}

func (c *slowConn) Read(b []byte) (int, error) {
	if c.inFlight == 0 && c.responds {
		return copy(b, "response"), io.EOF
	}
	c.inFlight = max(0, c.inFlight-c.delivers)
	return 0, os.ErrDeadlineExceeded
}

// A large request may take arbitrarily long, provided that it makes progress. A request that is
// stuck, or that was delivered but not answered, fails at the next deadline.
func TestRequestsTimeOutOnlyWithoutProgress(t *testing.T) {
	for name, c := range map[string]struct {
		conn     slowConn
		written  int
		response string
	}{
		"slow":                   {conn: slowConn{accepts: 100, delivers: 7, responds: true}, written: 100, response: "response"},
		"stuck while writing":    {conn: slowConn{accepts: 30, delivers: 7, responds: true}, written: 30},
		"stuck in flight":        {conn: slowConn{accepts: 100, responds: true}, written: 100},
		"delivered, no response": {conn: slowConn{accepts: 100, delivers: 7}, written: 100},
	} {
		conn := &progressConn{Conn: &c.conn, timeout: time.Second, unacked: func() (int, error) { return c.conn.inFlight, nil }}
		n, err := conn.Write(make([]byte, 100))
		if n != c.written || (err == nil) != (c.written == 100) {
			t.Errorf("%s: wrote %d bytes, %v", name, n, err)
		}
		if err != nil {
			continue
		}
		b := make([]byte, 10)
		n, err = conn.Read(b)
		if string(b[:n]) != c.response || n == 0 && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: got response %q, %v", name, b[:n], err)
		}
	}
}
