package psyncserver

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// pipe is one end of a connection in memory.
type pipe struct{ net.Conn }

func (p pipe) Close() { _ = p.Conn.Close() }

// server is a server that follows.
type server struct {
	net.Conn
	in    *bufio.Reader
	ended chan error // gets the result of Serve
}

func connect(t *testing.T, u *Upstream, r Request) *server {
	t.Helper()
	here, there := net.Pipe()
	s := &server{Conn: there, in: bufio.NewReader(there), ended: make(chan error, 1)}
	r.Marked = true
	go func() { s.ended <- u.Serve(t.Context(), pipe{here}, &r) }()
	return s
}

func (s *server) line(t *testing.T) string {
	t.Helper()
	line, err := s.in.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(line)
}

// keys reads the copy, and acknowledges it.
func (s *server) keys(t *testing.T) (keys []string) {
	t.Helper()
	mark := strings.TrimPrefix(s.line(t), "$EOF:")
	in := rdb.NewStream(s.in, 1<<20)
	for {
		r, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if r.Unchanged != nil {
			r.Key = fmt.Appendf(nil, "%d unchanged", len(r.Unchanged))
		}
		keys = append(keys, string(r.Key))
	}
	end := make([]byte, len(mark))
	if _, err := io.ReadFull(s.in, end); err != nil || string(end) != mark {
		t.Fatalf("the copy ends with %q (%v), not with %q", end, err, mark)
	}
	if _, err := s.Write(resp.AppendRequest(nil, "REPLCONF", "ACK", "1")); err != nil {
		t.Fatal(err)
	}
	return keys
}

// stream reads commands, and returns how many bytes they have.
func (s *server) stream(t *testing.T, want ...string) int {
	t.Helper()
	text := ""
	for _, line := range want {
		text += string(resp.AppendRequest(nil, strings.Fields(line)...))
	}
	got := make([]byte, len(text))
	if _, err := io.ReadFull(s.in, got); err != nil || string(got) != text {
		t.Fatalf("got %q (%v), want %q", got, err, text)
	}
	return len(got)
}

func newUpstream(t *testing.T, limit config.OutputLimit) (*Upstream, *side) {
	t.Helper()
	here := newSide(t)
	u := New(Config{
		Store: here.Store, Log: slog.New(slog.DiscardHandler), Version: "7.0.15",
		Limit: func() config.OutputLimit { return limit },
	})
	t.Cleanup(u.Close)
	return u, here
}

// P1: a server gets each change once: with all keys, or in the stream behind them. If it lost its
// connection it goes on where it was. What it lacks must still be there.
func TestServersGetEachChangeOnce(t *testing.T) {
	u, here := newUpstream(t, config.OutputLimit{})
	here.line(t, "SET before 1")
	s := connect(t, u, Request{})
	var id string
	var offset int
	if _, err := fmt.Sscanf(s.line(t), "+FULLRESYNC %s %d", &id, &offset); err != nil {
		t.Fatal(err)
	}
	here.line(t, "SET meanwhile 2")
	if keys := s.keys(t); len(keys) != 1 || keys[0] != "before" {
		t.Errorf("the copy has %q", keys)
	}
	offset += s.stream(t, "SELECT 0", "SET meanwhile 2")
	_ = s.Close()
	<-s.ended
	here.line(t, "INCR before")

	s = connect(t, u, Request{ID: id, Offset: int64(offset) + 1})
	if got, want := s.line(t), "+CONTINUE "+id; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	s.stream(t, "SET before 2")
	for _, r := range []Request{{ID: id, Offset: 1 << 40}, {ID: id, Offset: 0}, {ID: strings.Repeat("a", 40), Offset: int64(offset)}} {
		if got := connect(t, u, r).line(t); !strings.HasPrefix(got, "+FULLRESYNC "+id) {
			t.Errorf("%+v: got %s", r, got)
		}
	}
	if c := u.Counts(); c != (Counts{Copies: 4, Resumed: 1, Refused: 3}) {
		t.Errorf("counted %+v", c)
	}
	here.Replace(store.New(1)) // a snapshot
	if err := <-s.ended; err == nil {
		t.Error("it follows on")
	}
	if got := connect(t, u, Request{ID: id, Offset: int64(offset) + 1}).line(t); strings.Contains(got, id) {
		t.Errorf("another state has the same stream: %s", got)
	}
}

// P1: a cluster that cannot go on where it was gets what has changed since, whichever node it asks, and the names
// of all other keys. If the node has less than the cluster, it gets all.
func TestServersGetWhatHasChanged(t *testing.T) {
	u, here := newUpstream(t, config.OutputLimit{})
	for _, line := range []string{"SET a 1", "SET b 1", "SET gone 1", "SET timed 1", "SELECT 1", "SET swapped 1", "SELECT 0"} {
		here.line(t, line)
	}
	s := connect(t, u, Request{Lives: true})
	s.line(t)
	s.keys(t)
	since := u.Status()[0].Op
	for _, line := range []string{"SET b 2", "DEL gone", "PEXPIREAT timed 4000000000000", "SET new 1", "SWAPDB 1 2"} {
		here.line(t, line)
	}
	s = connect(t, u, Request{Lives: true, Since: since})
	if got := s.line(t); !strings.HasSuffix(got, " CHANGES") {
		t.Errorf("got %s", got)
	}
	got := s.keys(t)
	slices.Sort(got)
	if want := []string{"1 unchanged", "b", "new", "swapped", "timed"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	// The clock there is ahead of that here: it may have removed the key already.
	s = connect(t, u, Request{Lives: true, Since: u.Status()[0].Op, Clock: 4_000_000_000_000})
	s.line(t)
	if got := s.keys(t); !slices.Contains(got, "timed") {
		t.Errorf("got %q, without the key that ends", got)
	}
	s = connect(t, u, Request{Lives: true, Since: 1 << 40})
	if got := s.line(t); strings.HasSuffix(got, " CHANGES") {
		t.Errorf("got %s", got)
	}
	if got := s.keys(t); len(got) != 5 {
		t.Errorf("got %q, want all keys", got)
	}
}

// P7: a server that does not read is closed when too much waits for it.
func TestSlowServersAreClosed(t *testing.T) {
	u, here := newUpstream(t, config.OutputLimit{Hard: 100_000})
	s := connect(t, u, Request{})
	s.line(t)
	s.keys(t)
	for i := range 200 {
		here.line(t, "SET key:"+strconv.Itoa(i)+" "+strings.Repeat("x", 1000))
	}
	if err := <-s.ended; err == nil {
		t.Error("it was not closed")
	}
}
