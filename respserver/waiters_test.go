package respserver_test

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// sendBlocking sends a blocking command and waits until n clients are blocked.
func (p *peer) sendBlocking(r *testServer, n int, line string) {
	p.tb.Helper()
	p.send(line)
	eventually(p.tb, line+" is blocked", func() bool { return r.Stats().Blocked == n })
}

// blockingCase is a set of blocked clients and the commands that another client then sends.
type blockingCase struct {
	// waiting has one command per client, in order. Commands that start with "!" instead prepare
	// the data.
	waiting  []string
	commands []string
}

// As in redis-server, blocked clients are served in FIFO order, and never in the middle of a
// transaction.
func TestBlockingCommandsMatchRedis(t *testing.T) {
	t.Parallel()
	cases := []blockingCase{
		{[]string{"BLPOP k 0"}, []string{"RPUSH k a b"}},
		{[]string{"BLPOP k 0", "BRPOP k 0", "BLPOP k 0"}, []string{"RPUSH k a b c d"}},
		{[]string{"BLPOP k 0", "BLPOP k 0"}, []string{"RPUSH k a", "LPOP k", "RPUSH k b", "LPOP k", "RPUSH k c"}},
		{[]string{"BLPOP k1 k2 0"}, []string{"MULTI", "RPUSH k2 x", "RPUSH k1 y", "EXEC"}},
		{[]string{"BLPOP k 0"}, []string{"MULTI", "RPUSH k x", "LPOP k", "EXEC", "RPUSH k y"}},
		{[]string{"BLPOP k 0"}, []string{"MULTI", "RPUSH k x", "DEL k", "SET k 1", "EXEC", "DEL k", "RPUSH k y"}},
		{[]string{"BLMOVE k m LEFT RIGHT 0", "BLPOP m 0"}, []string{"RPUSH k x"}},
		{[]string{"BLPOP c 0", "BLMOVE b c LEFT LEFT 0", "BLMOVE a b LEFT LEFT 0"}, []string{"RPUSH a x y"}},
		{[]string{"BLMOVE a b LEFT LEFT 0", "BLMOVE b a LEFT LEFT 0"}, []string{"RPUSH a x"}},
		{[]string{"BLMOVE k k LEFT RIGHT 0"}, []string{"RPUSH k x y"}},
		{[]string{"BLMOVE k s LEFT RIGHT 0", "BLPOP k 0"}, []string{"SET s v", "RPUSH k x y"}},
		{[]string{"BRPOPLPUSH k m 0"}, []string{"RPUSH k x y"}},
		{[]string{"BLMPOP 0 2 j k LEFT COUNT 2", "BLMPOP 0 1 k RIGHT COUNT 9"}, []string{"RPUSH k x y z w"}},
		{[]string{"BZPOPMIN k 0", "BZMPOP 0 1 k MAX COUNT 5"}, []string{"ZADD k 1 x 2.5 y 3 z"}},
		{[]string{"BZPOPMAX j k 0"}, []string{"ZADD k 1 x 2.5 y 3 z"}},
		{[]string{"BZPOPMIN k 0", "BLPOP k 0"}, []string{"RPUSH k x", "ZADD k 1 y"}},
		{[]string{"BLPOP k 0", "BZPOPMIN k 0"}, []string{"ZADD k 1 y", "ZADD k 2 z", "DEL k", "RPUSH k x"}},
		{[]string{"BLPOP k 0"}, []string{"RPUSH j x", "RENAME j k"}},
		{[]string{"BLPOP k 0"}, []string{"RPUSH j x", "COPY j k"}},
		{[]string{"BLPOP k 0"}, []string{"SET k v", "RPUSH j x", "RENAME j k"}},
		{[]string{"BLPOP k 0"}, []string{"SELECT 1", "RPUSH k x", "SELECT 0", "SWAPDB 0 1"}},
		{[]string{"BLPOP k 0"}, []string{"SELECT 1", "RPUSH k x", "MOVE k 0"}},
		{[]string{"BLPOP k k 0", "BLPOP k 0"}, []string{"RPUSH k x", "RPUSH k y"}},
		{[]string{"BLPOP k 0"}, []string{"FLUSHALL", "SET k 1", "FLUSHALL", "RPUSH k x"}},
		{[]string{"BLPOP k 0"}, []string{"MULTI", "BLPOP k 0", "BLMOVE k m LEFT LEFT 0", "BZPOPMIN k 0", "EXEC", "RPUSH k x"}},
	}
	compareBlocking(t, testkit.StartRedis(t), cases)
}

func compareBlocking(t *testing.T, redis *testkit.Redis, cases []blockingCase) {
	t.Helper()
	w := startFullStack(t)
	for _, proto := range []string{"2", "3"} {
		for _, s := range cases {
			if got, want := s.run(t, w.addr, proto), s.run(t, redis.Addr(), proto); !slices.Equal(got, want) {
				t.Errorf("RESP%s, %s; then %s:\n got %s\nwant %s", proto, strings.Join(s.waiting, ", "), strings.Join(s.commands, ", "), got, want)
			}
		}
	}
}

// run returns the active client's replies, the blocked clients' replies, and the final key types.
func (s *blockingCase) run(t *testing.T, addr, proto string) (seen []string) {
	t.Helper()
	actor := dialPeer(t, addr)
	defer func() { _ = actor.conn.Close() }()
	actor.do("HELLO " + proto)
	actor.want("FLUSHALL", "OK")
	blocked := func() string {
		_, rest, _ := strings.Cut(actor.do("INFO clients"), "blocked_clients:")
		n, _, _ := strings.Cut(rest, "\r\n")
		return n
	}
	var waiting []*peer
	for _, line := range s.waiting {
		if setup, ok := strings.CutPrefix(line, "!"); ok {
			actor.do(setup)
			continue
		}
		p := dialPeer(t, addr)
		defer func() { _ = p.conn.Close() }()
		p.do("HELLO " + proto)
		p.send(line)
		eventually(t, line+" is blocked", func() bool { return blocked() == fmt.Sprint(len(waiting)+1) })
		waiting = append(waiting, p)
	}
	for _, line := range s.commands {
		seen = append(seen, actor.do(line))
	}
	// Force a reply from clients that are still blocked.
	for line := range strings.Lines(actor.do("CLIENT LIST")) {
		if strings.Contains(line, "flags=b") {
			id, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " ")
			actor.do("CLIENT UNBLOCK " + id + " ERROR") // the client may just have been served
		}
	}
	for _, p := range waiting {
		seen = append(seen, formatReply(p.read()))
	}
	for _, key := range []string{"a", "b", "c", "j", "k", "m"} {
		seen = append(seen, actor.do("TYPE "+key))
	}
	return seen
}

// A blocking command returns on timeout or CLIENT UNBLOCK. The client's later commands wait for it.
func TestBlockingCommandTimeoutAndUnblock(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	q.want("CLIENT ID", ":2")
	p.want("CLIENT ID", ":1")
	p.want("BLPOP k 0.01", "null[]")
	for _, c := range []struct{ how, reply string }{
		{"", "null[]"}, {" TIMEOUT", "null[]"}, {" ERROR", "!UNBLOCKED client unblocked via CLIENT UNBLOCK"},
	} {
		p.send("SET before 1", "BLMOVE k m LEFT LEFT 0", "INCR behind")
		p.wantAll("OK") // this reply arrives while the client is still blocked
		eventually(t, "the client is blocked", func() bool { return w.Stats().Blocked == 1 })
		if list := q.do("CLIENT LIST ID 1"); !strings.Contains(list, "flags=b ") || !strings.Contains(list, "cmd=blmove ") {
			t.Errorf("CLIENT LIST shows %s", list)
		}
		q.want("EXISTS behind", ":0")
		q.want("CLIENT UNBLOCK 1"+c.how, ":1")
		p.wantAll(c.reply, ":1")
		q.want("CLIENT UNBLOCK 1", ":0")
		q.want("DEL behind", ":1")
	}
	q.want("RPUSH k x", ":1")
	q.want("EXISTS k", ":1")
	if n := w.store.WaiterCount(); n != 0 {
		t.Errorf("%d waiters remain in the store", n)
	}
}

// A blocked client uses no more goroutines than an idle one.
func TestBlockedClientNeedsNoExtraGoroutine(t *testing.T) {
	// Not parallel, because the test measures the whole process.
	w := startFullStack(t)
	const clients = 50
	var all []*peer
	for range clients {
		p := w.dial(t)
		p.want("PING", "PONG")
		all = append(all, p)
	}
	idle := runtime.NumGoroutine()
	for i, p := range all {
		p.sendBlocking(w.testServer, i+1, "BLPOP k 100")
	}
	eventually(t, "the temporary goroutines have exited", func() bool { return runtime.NumGoroutine() < idle+clients/5 })
}

// A disconnected client's waiter is removed and consumes no element.
func TestDisconnectedWaiterConsumesNothing(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	q := w.dial(t)
	for _, extra := range []int{0, 100, 100_000} { // bytes sent after the command
		if extra == 100_000 && !detectsHangUpBehindData {
			continue // exceeds the read-ahead buffer
		}
		p := w.dial(t)
		p.sendBlocking(w.testServer, 1, "BLPOP k 0")
		p.sendBytes([]byte(strings.Repeat("x", extra)))
		_ = p.conn.Close()
		eventually(t, "the waiter is removed", func() bool { return w.store.WaiterCount() == 0 && w.Stats().Blocked == 0 })
		q.want("RPUSH k x", ":1")
		q.want("LPOP k", "x")
	}
}

func TestBlockedClientsCanBeKilled(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	p.want("CLIENT ID", ":1")
	p.sendBlocking(w.testServer, 1, "BLPOP k 0")
	q.want("CLIENT KILL ID 1", ":1")
	p.wantClosed()
	q.want("RPUSH k x", ":1")
	q.want("EXISTS k", ":1")
}

// P5: When the master steps down, blocked clients are disconnected, and their waiters do not
// consume elements that are pushed later.
func TestBlockedClientsAreClosedOnStepDown(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	p.sendBlocking(w.testServer, 1, "BLPOP k 0")
	w.stepDown()
	p.wantClosed()
	w.reelect(t)
	q := w.dial(t)
	q.want("RPUSH k x", ":1")
	q.want("LPOP k", "x")
}

// A blocked client still receives push messages, in this case an invalidation.
func TestBlockedClientsReceivePushes(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	p.do("HELLO 3")
	p.want("CLIENT TRACKING ON", "OK")
	p.want("GET a", "null")
	p.sendBlocking(w.testServer, 1, "BLPOP k 0")
	q.want("SET a 1", "OK")
	p.wantAll("<invalidate [a]>")
	q.want("RPUSH k x", ":1")
	p.wantAll("[k x]")
}

// P7: A waiter whose permission was revoked while it was blocked gets an error and consumes no
// element.
func TestPermissionIsCheckedWhenAClientIsServed(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	q.want("ACL SETUSER app on nopass ~* +@all", "OK")
	p.want("AUTH app x", "OK")
	p.sendBlocking(w.testServer, 1, "BLPOP k 0")
	q.want("ACL SETUSER app -blpop", "OK")
	q.want("RPUSH k x", ":1")
	p.wantAll("!NOPERM User app has no permissions to run the 'blpop' command")
	q.want("LPOP k", "x")
}

// While many clients block and time out concurrently, each element is delivered at most once and
// none is lost.
func TestElementsGoToOneClientEach(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	const clients, rounds = 50, 20
	got := make(chan string, clients*rounds)
	for i := range clients {
		p := w.dial(t)
		go func() {
			for range rounds {
				p.send(fmt.Sprintf("BLPOP a%d b 0.%03d", i%3, 1+i%7))
				v, err := p.tryRead(testTimeout)
				if err != nil {
					got <- err.Error()
					return
				}
				got <- formatReply(v)
			}
			got <- "done"
		}()
	}
	q := w.dial(t)
	seen := map[string]int{}
	pushed := 0
	push := time.NewTicker(200 * time.Microsecond)
	defer push.Stop()
	for done := 0; done < clients; {
		select {
		case v := <-got:
			if v == "done" {
				done++
				continue
			}
			seen[v]++
		case <-push.C:
			q.do(fmt.Sprintf("RPUSH %s %d", []string{"a0", "a1", "a2", "b"}[pushed%4], pushed))
			pushed++
		}
	}
	taken := 0
	for v, n := range seen {
		if !strings.HasPrefix(v, "[") {
			if v != "null[]" {
				t.Errorf("got %s", v)
			}
			continue
		}
		if taken += n; n != 1 {
			t.Errorf("%s was popped %d times", v, n)
		}
	}
	for _, key := range []string{"a0", "a1", "a2", "b"} {
		for q.do("LPOP "+key) != "null" {
			taken++
		}
	}
	if taken != pushed {
		t.Errorf("%d elements were pushed, but %d were popped or remain", pushed, taken)
	}
}

// P8: A blocked client neither delays a handover nor consumes an element.
func TestDrainClosesBlockedClients(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	p.sendBlocking(w.testServer, 1, "BLPOP k 0")
	w.startDrain()
	if !w.drained(t.Context()) {
		t.Error("the drain did not complete")
	}
	p.wantClosed()
	if n := w.store.WaiterCount(); n != 0 {
		t.Errorf("%d waiters remain", n)
	}
}

// As in Redis, a client that closes its sending side during a blocking pop gets no reply, even if
// the command has not reached the log yet. BullMQ workers shut down in this way.
func TestHalfClosedBlockingPopGetsNoReply(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	for range 200 {
		c := testkit.MustDial(t, w.addr)
		if err := errors.Join(c.Send("BZPOPMIN", "marker", "0"), c.CloseWrite()); err != nil {
			t.Fatal(err)
		}
		if r, err := c.Read(); !errors.Is(err, io.EOF) {
			t.Fatalf("got %v, %v; want the connection to close", r, err)
		}
		_ = c.Close()
	}
}
