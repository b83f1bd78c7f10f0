package respserver_test

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// partialSet returns a SET command with a value of the given size, cut off before its last byte.
func partialSet(size int) []byte {
	head := fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$%d\r\n", size)
	return append([]byte(head), bytes.Repeat([]byte{'x'}, size-1)...)
}

// flood sends the same bytes from many clients. The server may disconnect some of them in the
// process.
func flood(t *testing.T, r *testServer, clients int, what []byte) []*peer {
	t.Helper()
	list := make([]*peer, clients)
	for i := range list {
		list[i] = r.dial(t)
		_, _ = list[i].conn.Write(what)
	}
	return list
}

// P7: Partially sent commands from unauthenticated clients share one memory limit. They affect
// neither authenticated clients nor new logins.
func TestUnfinishedCommandsBeforeAuthAreBounded(t *testing.T) {
	t.Parallel()
	const budget = 4 << 20
	r := start(t, withPassword, func(c *respserver.Config) { c.RequestBudget = budget })
	p := r.dial(t)
	p.want("AUTH sesame", "OK")
	p.sendBytes(partialSet(1 << 20))
	flood(t, r, 100, append([]byte("*10\r\n"), bytes.Repeat([]byte("$16384\r\n"+string(bytes.Repeat([]byte{'x'}, 16384))+"\r\n"), 9)...))
	eventually(t, "unauthenticated clients are evicted", func() bool { return r.Stats().Closed.Evicted >= 80 })
	r.dial(t).want("AUTH sesame", "OK")
	p.sendBytes([]byte("x\r\n"))
	p.wantAll("OK")
}

// P7: Small unauthenticated requests cannot displace an authenticated one, even if it takes up
// nearly the whole budget.
func TestSmallUnauthenticatedRequestsAreEvictedFirst(t *testing.T) {
	t.Parallel()
	const budget, size = 4 << 20, 3900 << 10
	r := start(t, withPassword, func(c *respserver.Config) { c.RequestBudget = budget })
	p := r.dial(t)
	p.want("AUTH sesame", "OK")
	p.sendBytes(partialSet(size))
	eventually(t, "the request is read", func() bool { return r.Stats().Net.In >= size })
	flood(t, r, 40, partialSet(8<<10))
	eventually(t, "a client is evicted", func() bool { return r.Stats().Closed.Evicted > 0 })
	p.sendBytes([]byte("x\r\n"))
	p.wantAll("OK")
}

// P7: An unauthenticated client cannot avoid eviction by stalling in the middle of a pipeline.
func TestStalledUnauthenticatedClientsAreEvictedFirst(t *testing.T) {
	t.Parallel()
	const budget = 1 << 20
	r := start(t, withPassword, func(c *respserver.Config) { c.RequestBudget = budget })
	_, dial := serveUnix(t, r)
	stalled := dial()
	go func() { // blocks until the client is evicted, because it reads no replies
		_, _ = stalled.conn.Write(bytes.Repeat(encode("PING"), 200_000))
	}()
	eventually(t, "the client stalls", func() bool { return r.Stats().Buffers.Pending > clientconn.MinPending })
	p := r.dial(t)
	p.want("AUTH sesame", "OK")
	p.sendBytes(partialSet(budget - 8<<10))
	eventually(t, "a client is evicted", func() bool { return r.Stats().Closed.Evicted > 0 })
	p.sendBytes([]byte("x\r\n"))
	p.wantAll("OK")
}

// P7: The request memory of authenticated clients is limited too. The client that uses the most is
// evicted, whether it holds a partial command or a transaction. Clients that use little are spared.
func TestUnfinishedRequestsOfAllClientsAreBounded(t *testing.T) {
	t.Parallel()
	for name, hold := range map[string]func(p *peer){
		"command": func(p *peer) { p.sendBytes(partialSet(3 << 20)) },
		"transaction": func(p *peer) {
			p.send("MULTI")
			p.wantAll("OK")
			for range 3 {
				p.sendBytes(append(partialSet(1<<20), "x\r\n"...))
				p.wantAll("QUEUED")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, func(c *respserver.Config) { c.RequestBudget = 8 << 20 })
			small, large := r.dial(t), r.dial(t)
			small.sendBytes(partialSet(100_000))
			hold(large)
			eventually(t, "the request is read", func() bool { return r.Stats().Net.In >= 3<<20 })
			largest := r.dial(t)
			_, _ = largest.conn.Write(partialSet(7 << 20))
			eventually(t, "one client is evicted", func() bool { return r.Stats().Closed.Evicted == 1 && r.Stats().Connected == 2 })
			largest.wantClosed()
			small.sendBytes([]byte("x\r\n"))
			small.wantAll("OK")
		})
	}
}

// Request memory is released whether the request completes or the client disconnects.
func TestRequestMemoryIsReleased(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.RequestBudget = 4 << 20 })
	for i := range 10 {
		p := r.dial(t)
		p.sendBytes(append(partialSet(1<<20), "x\r\n"...))
		p.wantAll("OK")
		p.sendBytes(partialSet(1 << 20))
		_ = p.conn.Close()
		eventually(t, "connection "+strconv.Itoa(i)+" is closed", func() bool { return r.Stats().Connected == 0 })
	}
	if n := r.Stats().Closed.Evicted; n != 0 {
		t.Errorf("%d clients were closed", n)
	}
}

// P7: At maxclients, the longest-idle unauthenticated clients are evicted to admit new ones. If all
// clients are authenticated, the new one is rejected, as in Redis.
func TestUnauthenticatedClientsAreEvictedAtMaxClients(t *testing.T) {
	t.Parallel()
	const limit = 20
	r := start(t, withPassword, func(c *respserver.Config) { c.Runtime.MaxClients = limit })
	p := r.dial(t)
	p.want("AUTH sesame", "OK")
	flood(t, r, 3*limit, nil)
	var all []*peer
	for range limit - 1 {
		c := r.dial(t)
		c.want("AUTH sesame", "OK")
		all = append(all, c)
	}
	r.dial(t).wantAll("!ERR max number of clients reached")
	for _, c := range append(all, p) {
		c.want("PING", "PONG")
	}
}

// P7: When a passwordless Sentinel port reaches maxclients, it evicts idle clients but not
// subscribers.
func TestIdleClientsAreEvictedOnPasswordlessSentinelPort(t *testing.T) {
	t.Parallel()
	const limit = 20
	r, _ := startSentinelPort(t, func(c *respserver.Config) {
		c.Runtime = respserver.RuntimeConfig{MaxClients: limit, Requests: resp.Limits{MaxArgs: 10}}
	})
	sub := r.dial(t)
	sub.want("SUBSCRIBE a", "[subscribe a :1]")
	for range 3 * limit {
		r.dial(t).want("PING", "PONG")
	}
	sub.want("PING", "[pong ]")
}

// P7: Unread replies have a shared memory limit, which includes replies that are not encoded yet. A
// single client can still receive a reply that exceeds the budget.
func TestUnreadRepliesOfAllClientsAreBounded(t *testing.T) {
	t.Parallel()
	const size, clients = 3 << 20, 5
	for name, limit := range map[string]func(*respserver.Config){
		"small budget": func(c *respserver.Config) { c.PendingBudget = 512 << 10 },
		"no free memory": func(c *respserver.Config) {
			c.PendingBudget, c.FreeMemory = size-1, func() int64 { return 0 }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, limit)
			p := r.dial(t)
			p.sendBytes(append(partialSet(size), "x\r\n"...))
			p.wantAll("OK")
			flood(t, r, clients, slices.Concat(encode("MULTI"), resp.AppendRequest(nil, "ECHO", strings.Repeat("x", size)), encode("EXEC")))
			eventually(t, "all but one are closed", func() bool { return r.Stats().Closed.Evicted == clients-1 })
			if got := p.do("GET a"); len(got) != size {
				t.Errorf("a reading client got %d bytes", len(got))
			}
		})
	}
}

// Values shared with the store do not count toward the memory of the clients that read them.
func TestReadersOfALargeValueAreNotClosed(t *testing.T) {
	t.Parallel()
	const budget, size, clients = 1 << 20, 6 << 20, 12
	r := start(t, func(c *respserver.Config) { c.PendingBudget, c.FreeMemory = budget, func() int64 { return 0 } })
	p := r.dial(t)
	p.sendBytes(append(partialSet(size), "x\r\n"...))
	p.wantAll("OK")
	readers := flood(t, r, clients, encode("GET a"))
	eventually(t, "all replies are pending", func() bool { return r.Stats().Buffers.Pending > (clients-1)*size/2 })
	for _, p := range readers {
		if got := len(p.read().Bytes()); got != size {
			t.Fatalf("a client got %d bytes", got)
		}
	}
}

// P7: A reply that repeats small, nested elements is encoded incrementally as the client reads it.
func TestNestedRepliesAreEncodedIncrementally(t *testing.T) {
	t.Parallel()
	const budget = 1 << 20
	r := start(t, func(c *respserver.Config) { c.PendingBudget = budget })
	flood(t, r, 1, encode("COMMAND DOCS"+strings.Repeat(" client", 10_000)))
	eventually(t, "the reply is pending", func() bool { return r.Stats().Buffers.Pending > budget/2 })
	if pending := r.Stats().Buffers.Pending; pending > 2*budget {
		t.Errorf("%d bytes are pending", pending)
	}
}
