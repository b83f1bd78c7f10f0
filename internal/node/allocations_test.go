package node

import (
	"io"
	"math"
	"net"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Ordinary commands pay nothing for the audit trail. The limits are the allocations of the whole
// process without it, so the test must not run in parallel with others.
func TestOrdinaryCommandsAllocateNoMore(t *testing.T) {
	testkit.SkipIfRace(t)
	const pipelined = 200
	m := single(t)
	m.dial().MustDo(t, "SET", "k", "v")
	conn, err := net.Dial("tcp", m.data())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	for _, c := range []struct {
		request, reply string
		limit          float64
	}{
		{"PING\r\n", "+PONG\r\n", 0},
		{"GET k\r\n", "$1\r\nv\r\n", 1},
		{"SET k v\r\n", "+OK\r\n", 1},
		{"MULTI\r\nSET k v\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n", 11},
		{"EVAL \"return redis.call('GET', 'k')\" 0\r\n", "$1\r\nv\r\n", 8},
	} {
		request, reply := []byte(strings.Repeat(c.request, pipelined)), make([]byte, pipelined*len(c.reply))
		exchange := func() {
			_, _ = conn.Write(request)
			if _, err := io.ReadFull(conn, reply); err != nil || string(reply[:len(c.reply)]) != c.reply {
				t.Fatalf("%q: got %.50q, %v", c.request, reply, err)
			}
		}

		// The minimum leaves out the node's background work, and the rounding leaves out the
		// allocations that the commands of a log entry share.
		least := math.Inf(1)
		for range 10 {
			least = min(least, testing.AllocsPerRun(1, exchange))
		}
		if got := math.Floor(least / pipelined); got > c.limit {
			t.Errorf("%q: %v allocations, want at most %v", c.request, got, c.limit)
		}
	}
}
