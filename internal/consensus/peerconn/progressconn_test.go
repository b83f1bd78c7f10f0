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
type trickle struct {
	net.Conn
	takes   int // total bytes it accepts
	way     int // bytes in flight
	arrive  int // bytes delivered per period
	answers bool
}

func (c *trickle) SetDeadline(time.Time) error { return nil }

func (c *trickle) Write(b []byte) (int, error) {
	n := min(len(b), c.takes, 10)
	c.takes -= n
	c.way += n
	if n < len(b) {
		return n, os.ErrDeadlineExceeded
	}
	return n, nil
}

func (c *trickle) Read(b []byte) (int, error) {
	if c.way == 0 && c.answers {
		return copy(b, "answer"), io.EOF
	}
	c.way = max(0, c.way-c.arrive)
	return 0, os.ErrDeadlineExceeded
}

// A large request may take any time as long as it progresses. A request that is stuck, or delivered
// but unanswered, fails at the next deadline.
func TestRequestsEndWithoutProgressOnly(t *testing.T) {
	for name, c := range map[string]struct {
		conn    trickle
		written int
		answer  string
	}{
		"slow":                   {conn: trickle{takes: 100, arrive: 7, answers: true}, written: 100, answer: "answer"},
		"stuck while writing":    {conn: trickle{takes: 30, arrive: 7, answers: true}, written: 30},
		"stuck in flight":        {conn: trickle{takes: 100, answers: true}, written: 100},
		"delivered, no response": {conn: trickle{takes: 100, arrive: 7}, written: 100},
	} {
		conn := &patientConn{Conn: &c.conn, patience: time.Second, unsent: func() (int, error) { return c.conn.way, nil }}
		n, err := conn.Write(make([]byte, 100))
		if n != c.written || (err == nil) != (c.written == 100) {
			t.Errorf("%s: wrote %d bytes, %v", name, n, err)
		}
		if err != nil {
			continue
		}
		b := make([]byte, 10)
		n, err = conn.Read(b)
		if string(b[:n]) != c.answer || n == 0 && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: got response %q, %v", name, b[:n], err)
		}
	}
}
