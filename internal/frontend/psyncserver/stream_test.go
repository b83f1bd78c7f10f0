package psyncserver

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/config"
)

// idle returns a stream for s without starting its goroutine.
func idle(s *testStore) (*Server, *stream) {
	u := New(Config{Store: s.Store, Log: slog.New(slog.DiscardHandler), Limit: func() config.OutputLimit { return config.OutputLimit{} }})
	return u, newStream(u, false)
}

// A large string's memory is counted once, no matter how often the string is appended to. Otherwise
// appends would overflow the queue and force replicas into repeated full syncs.
func TestAppendsToALargeStringDoNotCloseTheStream(t *testing.T) {
	a := newTestStore(t)
	a.line(t, "SET str "+strings.Repeat("x", 8<<20))
	_, s := idle(a)
	a.StartJournal(s, func() {}).Release()
	for range 100 {
		a.line(t, "APPEND str y")
	}
	if s.mu.ended {
		t.Errorf("the stream was closed with %d queued changes", len(s.mu.queue))
	}
}

// A replica that disconnects before its full sync starts is detached, so that it does not pin the
// backlog.
func TestEarlyDisconnectDetachesTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, s := idle(newTestStore(t))
		conn := &idleConn{closedConn{}, time.AfterFunc(idleTimeout, func() {})}
		defer conn.timer.Stop()
		f := &follower{stop: func() {}}
		go func() {
			defer s.leave(f)
			if err := u.fullSync(conn, s, f, &Request{}); err == nil {
				t.Error("a full sync to a closed connection succeeded")
			}
		}()
		synctest.Wait()
		s.encode()
		synctest.Wait()
		if n := len(s.mu.followers); n != 0 {
			t.Errorf("%d followers are left", n)
		}
	})
}

// closedConn is a connection whose reads and writes fail.
type closedConn struct{}

func (closedConn) Read([]byte) (int, error)  { return 0, net.ErrClosed }
func (closedConn) Write([]byte) (int, error) { return 0, net.ErrClosed }

// A small command that would have to be sent as a huge RESTORE causes a full sync instead.
func TestHugeReplacementClosesTheStream(t *testing.T) {
	a := newTestStore(t)
	add := "XADD q 1-* " + strings.Repeat("f", 500) + " v"
	for range maxReplaced / 500 {
		a.line(t, add)
		a.changes = nil
	}
	_, s := idle(a)
	a.StartJournal(s, func() {}).Release()
	a.line(t, "EVAL redis.call('rename','q','old');redis.call('expire','old',1000) 0")
	if s.encode(); s.mu.ended || s.mu.backlog.end > 1000 {
		t.Fatalf("renaming the key sent %d bytes; closed = %t", s.mu.backlog.end, s.mu.ended)
	}
	a.line(t, "COPY old new")
	if s.encode(); !s.mu.ended {
		t.Errorf("copying the key sent %d bytes", s.mu.backlog.end)
	}
}

// P7: every effect repeats its key, so a request of 1 MB could be translated into gigabytes. It
// causes a full sync instead.
func TestManyEffectsOnALongKeyCloseTheStream(t *testing.T) {
	a := newTestStore(t)
	_, s := idle(a)
	a.StartJournal(s, func() {}).Release()
	a.line(t, "BITFIELD "+strings.Repeat("k", 1<<20)+strings.Repeat(" INCRBY u8 0 1", 2*maxRepeated>>20))
	if s.encode(); !s.mu.ended {
		t.Errorf("the command was translated into %d bytes", s.mu.backlog.end)
	}
}
