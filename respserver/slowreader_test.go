package respserver

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
)

// writeChunk is the number of bytes that a client must read to count as making progress.
const writeChunk = 256 << 10

func flushBytes(t *testing.T, c *client, n int) {
	t.Helper()
	c.out.Buf = bytes.Repeat([]byte{'x'}, n)
	if err := c.out.Flush(clientconn.OutputLimit{}, clientconn.MaxPending); err != nil {
		t.Fatal(err)
	}
}

// A slow client is counted once, no matter how long its goroutine takes to exit.
func TestSlowClientIsCountedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		serverEnd, _ := net.Pipe()
		s := New(Config{Table: new(command.Table), WriteTimeout: time.Second})
		c := s.newClient(context.Background(), clientconn.NewSocket(serverEnd), false)
		defer c.lc.close()
		flushBytes(t, c, 4*writeChunk)
		for tick := range clientconn.Ticks(3 * time.Second) {
			s.tick.Store(tick + 1)
			s.enforceTimeouts(c, tick+1, s.runtimeConfig())
		}
		synctest.Wait()
		if got := s.Stats(); got.Closed.TooSlow != 1 || !closed(serverEnd) {
			t.Errorf("counted %d times", got.Closed.TooSlow)
		}
	})
}

// A client is not idle while it reads a long reply, even if that takes longer than the idle
// timeout.
func TestReadingIsNotIdling(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		serverEnd, clientEnd := net.Pipe()
		s := New(Config{Table: new(command.Table)})
		c := s.newClient(context.Background(), clientconn.NewSocket(serverEnd), false)
		defer c.lc.close()
		limits := &RuntimeConfig{Timeout: time.Second}
		flushBytes(t, c, 4*writeChunk)
		c.lc.begin(1)
		c.lc.end(1)
		tick := int64(1)
		for range 4 {
			for range 8 {
				tick++
				s.tick.Store(tick)
				s.enforceTimeouts(c, tick, limits)
			}
			if _, err := io.ReadFull(clientEnd, make([]byte, writeChunk)); err != nil {
				t.Fatalf("closed at tick %d: %v", tick, err)
			}
			synctest.Wait()
		}
		for range 9 {
			tick++
			s.tick.Store(tick)
			s.enforceTimeouts(c, tick, limits)
		}
		if closed(serverEnd) {
			t.Error("closed less than a second after reading the last chunk")
		}
		for range 3 {
			tick++
			s.tick.Store(tick)
			s.enforceTimeouts(c, tick, limits)
		}
		if !closed(serverEnd) {
			t.Error("still open after more than a second of idleness")
		}
	})
}
