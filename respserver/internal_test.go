package respserver

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

// randomReply returns a reply of any kind, nested at most depth levels.
func randomReply(rnd *rand.Rand, depth int) resp.Value {
	if depth > 0 && rnd.IntN(2) == 0 {
		list := make([]resp.Value, 2*rnd.IntN(4))
		for i := range list {
			list[i] = randomReply(rnd, depth-1)
		}
		build := []func(...resp.Value) resp.Value{resp.Array, resp.Map, resp.Set, resp.Push}
		return build[rnd.IntN(len(build))](list...)
	}
	scalars := []resp.Value{
		resp.OK, resp.Null, resp.NullArray, resp.Int(rnd.Int64()), resp.Double(rnd.Float64()), resp.Bool(true),
		resp.BulkString("text"), resp.Verbatim("text"), resp.Err(resp.ErrSyntax),
	}
	return scalars[rnd.IntN(len(scalars))]
}

// Encoding a reply element by element produces the same bytes as encoding it whole.
func TestIncrementalEncodingMatchesWhole(t *testing.T) {
	t.Parallel()
	rnd := testkit.Rand(t)
	for range 500 {
		v := randomReply(rnd, 3)
		if v.Elems() == nil {
			continue
		}
		for _, proto := range []int{2, 3} {
			got := v.AppendHeader(nil, proto)
			for _, e := range v.Elems() {
				got = e.Append(got, proto)
			}
			if want := v.Append(nil, proto); !bytes.Equal(got, want) {
				t.Fatalf("got %q want %q", got, want)
			}
		}
	}
}

// P7: WAIT polls a failed replica less and less often, but still notices its recovery promptly.
func TestWaitPollingBacksOff(t *testing.T) {
	t.Parallel()
	polls, interval := 0, minPollInterval
	for waited := time.Duration(0); waited < 10*time.Minute; waited += interval {
		polls++
		if interval = nextPoll(interval, waited); interval > max(waitPoll, waited/pollDelayDivisor) {
			t.Fatalf("after waiting %v, the poll interval is %v", waited, interval)
		}
	}
	if polls > 1000 {
		t.Errorf("%d polls in ten minutes", polls)
	}
}

// P8: When there are many clients, as after a failover, the client statistics are cached for a
// tick.
func TestClientStatsAreCachedForManyClients(t *testing.T) {
	t.Parallel()
	table, err := command.Join(ConnectionSpecs())
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{Table: table})
	for id := range int64(2 * minClientsForCache) {
		s.mu.clients[id] = &client{}
		if got := s.Stats().Connected; id < minClientsForCache && got != int(id)+1 {
			t.Fatalf("%d of %d clients are counted", got, id+1)
		}
	}
	if got := s.Stats().Connected; got != minClientsForCache {
		t.Errorf("%d clients are counted in the same tick, want the cached count", got)
	}
	s.tick.Add(1)
	if got := s.Stats().Connected; got != 2*minClientsForCache {
		t.Errorf("%d clients are counted in the next tick", got)
	}
}

// Integers are accepted only in canonical form.
func TestParseInt(t *testing.T) {
	t.Parallel()
	for text, ok := range map[string]bool{
		"0": true, "-1": true, "9223372036854775807": true, "-9223372036854775808": true,
		"": false, "01": false, "+1": false, "-0": false, " 1": false, "1 ": false, "9223372036854775808": false, "1e3": false, "0x1": false,
	} {
		if _, err := resp.ParseInt([]byte(text)); (err == nil) != ok {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// newLifecycle returns the lifecycle of a new in-memory connection, along with the client end of
// that connection.
func newLifecycle(t *testing.T) (*lifecycle, net.Conn) {
	t.Helper()
	serverEnd, clientEnd := net.Pipe()
	t.Cleanup(func() { _ = clientEnd.Close() })
	l := new(lifecycle)
	l.init(context.Background(), clientconn.NewSocket(serverEnd), 0)
	t.Cleanup(l.close)
	return l, clientEnd
}

func closed(conn net.Conn) bool {
	_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err := conn.Read(make([]byte, 1))
	late, ok := errors.AsType[net.Error](err)
	return err != nil && (!ok || !late.Timeout())
}

// An idle connection closes immediately. A busy one closes when it finishes its pipeline.
func TestCloseAfterReply(t *testing.T) {
	t.Parallel()
	l, peer := newLifecycle(t)
	l.closeAfterReply()
	if !closed(peer) || l.begin(1) || l.ctx.Err() == nil {
		t.Error("an idle connection stayed open")
	}

	l, peer = newLifecycle(t)
	if !l.begin(1) {
		t.Fatal("a new connection cannot start a pipeline")
	}
	l.closeAfterReply()
	if closed(peer) || l.ctx.Err() != nil {
		t.Error("a busy connection was closed")
	}
	if l.end(2) {
		t.Error("a closing connection stayed open")
	}
}

// Closing wakes a blocked connection, even if the close was requested before the connection
// blocked.
func TestUnblock(t *testing.T) {
	t.Parallel()
	l, _ := newLifecycle(t)
	l.begin(1)
	if l.unblock(wakeTimeout) {
		t.Error("unblock succeeded on a connection that is not blocked")
	}
	woken, unblocked := l.block()
	if !l.unblock(wakeError) {
		t.Error("unblock found no blocked command")
	}
	if why := <-woken; why != wakeError {
		t.Errorf("woken by %v", why)
	}
	l.unblock(wakeTimeout) // this wakeup is never consumed
	unblocked()
	woken, unblocked = l.block()
	select {
	case why := <-woken:
		t.Errorf("woken by %v from an earlier wait", why)
	default:
	}
	l.closeAfterReply()
	if why := <-woken; why != wakeClosing {
		t.Errorf("woken by %v", why)
	}
	unblocked()
	woken, unblocked = l.block()
	if why := <-woken; why != wakeClosing {
		t.Errorf("a closing connection blocked, woken by %v", why)
	}
	unblocked()
}

// Idle and wait times are measured from the last state change.
func TestLifecycleTimers(t *testing.T) {
	t.Parallel()
	l, _ := newLifecycle(t)
	l.begin(10)
	if l.idleFor(100) != -1 {
		t.Error("a busy connection counts as idle")
	}
	l.end(20)
	if got := l.idleFor(25); got != 5 {
		t.Errorf("idleFor returned %d", got)
	}
	if got := l.waitingFor(25); got != 0 {
		t.Errorf("waitingFor returned %d", got)
	}
	l.waitStart.Store(21)
	if got := l.waitingFor(25); got != 4 {
		t.Errorf("waitingFor returned %d", got)
	}
}
