package psyncserver

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/holdfast/holdfast/internal/config"
)

// idle is a stream of a side. Nobody makes commands yet.
func idle(s *side) (*Upstream, *stream) {
	u := New(Config{Store: s.Store, Log: slog.New(slog.DiscardHandler), Limit: func() config.OutputLimit { return config.OutputLimit{} }})
	return u, newStream(u, false)
}

// Many small changes of a large string hold its memory once. Otherwise they would end the stream, and all
// replicas would copy all keys again and again.
func TestAppendsToALargeStringDoNotEndTheStream(t *testing.T) {
	a := newSide(t)
	a.line(t, "SET str "+strings.Repeat("x", 8<<20))
	_, s := idle(a)
	a.Record(s, func() {}).Release()
	for range 100 {
		a.line(t, "APPEND str y")
	}
	if s.mu.ended {
		t.Errorf("the stream has ended, with %d changes", len(s.mu.queue))
	}
}

// A server that goes away before its copy begins is no follower afterwards: nobody would ever send it what
// is kept for it.
func TestServersThatGoAtOnceAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, s := idle(newSide(t))
		gone := newWatch(nowhere{}, func() {})
		defer gone.end()
		f := &follower{stop: func() {}}
		go func() {
			defer s.leave(f)
			if err := u.copy(gone, s, f, &Request{}); err == nil {
				t.Error("a copy went nowhere")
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

// nowhere is a connection that has ended.
type nowhere struct{}

func (nowhere) Read([]byte) (int, error)  { return 0, net.ErrClosed }
func (nowhere) Write([]byte) (int, error) { return 0, net.ErrClosed }
