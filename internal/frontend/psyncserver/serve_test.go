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

// pipe is one end of an in-memory connection.
type pipe struct{ net.Conn }

func (p pipe) Close() { _ = p.Conn.Close() }

// testReplica is the replica's end of a connection.
type testReplica struct {
	net.Conn
	in    *bufio.Reader
	ended chan error // receives the result of Serve
}

func connect(t *testing.T, u *Server, r Request) *testReplica {
	t.Helper()
	here, there := net.Pipe()
	s := &testReplica{Conn: there, in: bufio.NewReader(there), ended: make(chan error, 1)}
	r.Marked = true
	go func() { s.ended <- u.Serve(t.Context(), pipe{here}, &r) }()
	return s
}

func (s *testReplica) line(t *testing.T) string {
	t.Helper()
	line, err := s.in.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(line)
}

// keys reads and acknowledges the full sync and returns the keys in it.
func (s *testReplica) keys(t *testing.T) (keys []string) {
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
		t.Fatalf("the full sync ends with %q (%v), want %q", end, err, mark)
	}
	if _, err := s.Write(resp.AppendRequest(nil, "REPLCONF", "ACK", "1")); err != nil {
		t.Fatal(err)
	}
	return keys
}

// stream checks that the given commands arrive next, and returns their size in bytes.
func (s *testReplica) stream(t *testing.T, want ...string) int {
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

func newServer(t *testing.T, limit config.OutputLimit) (*Server, *testStore) {
	t.Helper()
	here := newTestStore(t)
	u := New(Config{
		Store: here.Store, Log: slog.New(slog.DiscardHandler), Version: "7.0.15",
		Limit: func() config.OutputLimit { return limit },
	})
	t.Cleanup(u.Close)
	return u, here
}

// P1: A replica receives each change once, in the full sync or in the stream. After a disconnect,
// it resumes at its offset if that offset is still in the backlog.
func TestReplicasReceiveEachChangeOnce(t *testing.T) {
	u, here := newServer(t, config.OutputLimit{})
	here.line(t, "SET before 1")
	s := connect(t, u, Request{})
	var id string
	var offset int
	if _, err := fmt.Sscanf(s.line(t), "+FULLRESYNC %s %d", &id, &offset); err != nil {
		t.Fatal(err)
	}
	here.line(t, "SET meanwhile 2")
	if keys := s.keys(t); len(keys) != 1 || keys[0] != "before" {
		t.Errorf("the full sync contains %q", keys)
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
		t.Errorf("got counts %+v", c)
	}
	here.Replace(store.New(1)) // as when a snapshot is installed
	if err := <-s.ended; err == nil {
		t.Error("Serve returned nil after the state was replaced")
	}
	if got := connect(t, u, Request{ID: id, Offset: int64(offset) + 1}).line(t); strings.Contains(got, id) {
		t.Errorf("the replication ID survived a state replacement: %s", got)
	}
}

// P1: A standby that cannot resume receives only the changed keys, plus hashes of the unchanged
// ones. Any node can serve the standby, but a node that lags behind the standby sends all keys.
func TestStandbyReceivesOnlyChangedKeys(t *testing.T) {
	u, here := newServer(t, config.OutputLimit{})
	for _, line := range []string{"SET a 1", "SET b 1", "SET gone 1", "SET timed 1", "SELECT 1", "SET swapped 1", "SELECT 0"} {
		here.line(t, line)
	}
	here.line(t, "XADD queue 1 f v")
	s := connect(t, u, Request{FieldTTLs: true})
	s.line(t)
	s.keys(t)
	since := u.Status()[0].Op
	for _, line := range []string{"SET b 2", "DEL gone", "PEXPIREAT timed 4000000000000", "SET new 1", "SWAPDB 1 2", "XGROUP CREATE queue g 0"} {
		here.line(t, line)
	}
	s = connect(t, u, Request{FieldTTLs: true, Since: since})
	if got := s.line(t); !strings.HasSuffix(got, " CHANGES") {
		t.Errorf("got %s", got)
	}
	got := s.keys(t)
	slices.Sort(got)
	if want := []string{"1 unchanged", "b", "new", "queue", "swapped", "timed"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	// The standby's clock is ahead, so it may have expired the key already.
	s = connect(t, u, Request{FieldTTLs: true, Since: u.Status()[0].Op, Clock: 4_000_000_000_000})
	s.line(t)
	if got := s.keys(t); !slices.Contains(got, "timed") {
		t.Errorf("got %q, want the expiring key too", got)
	}
	s = connect(t, u, Request{FieldTTLs: true, Since: 1 << 40})
	if got := s.line(t); strings.HasSuffix(got, " CHANGES") {
		t.Errorf("got %s", got)
	}
	if got := s.keys(t); len(got) != 6 {
		t.Errorf("got %q, want all keys", got)
	}
}

// P7: A replica that does not read the stream is disconnected when it exceeds the output buffer
// limit.
func TestSlowReplicasAreDisconnected(t *testing.T) {
	u, here := newServer(t, config.OutputLimit{Hard: 100_000})
	s := connect(t, u, Request{})
	s.line(t)
	s.keys(t)
	for i := range 200 {
		here.line(t, "SET key:"+strconv.Itoa(i)+" "+strings.Repeat("x", 1000))
	}
	if err := <-s.ended; err == nil {
		t.Error("Serve returned nil for a slow replica")
	}
}
