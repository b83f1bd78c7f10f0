package respserver_test

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/respserver"
)

// memoryListener accepts in-memory connections.
type memoryListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
	faults chan error // returned by Accept before any connection
}

func newMemoryListener() *memoryListener {
	return &memoryListener{conns: make(chan net.Conn), closed: make(chan struct{}), faults: make(chan error, 10)}
}

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case err := <-l.faults:
		return nil, err
	default:
	}
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *memoryListener) Addr() net.Addr { return &net.TCPAddr{} }

type addrConn struct {
	net.Conn
	addr net.Addr
}

func (f addrConn) RemoteAddr() net.Addr { return f.addr }

// dial opens a connection that has the given remote address.
func (l *memoryListener) dial(tb testing.TB, addr string) *peer {
	clientEnd, serverEnd := net.Pipe()
	tb.Cleanup(func() { _ = clientEnd.Close() })
	l.conns <- addrConn{serverEnd, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))}
	return &peer{tb: tb, conn: clientEnd}
}

// serveMemory is like startInMemory. The returned function opens a connection that has the given
// remote address.
func serveMemory(t *testing.T, changes ...func(*respserver.Config)) (l *memoryListener, srv *respserver.Server, dial func(addr string) *peer) {
	t.Helper()
	l = newMemoryListener()
	return l, startOn(t, l, changes...).Server, func(addr string) *peer { return l.dial(t, addr) }
}

// In protected mode without a password, only local clients are served.
func TestProtectedMode(t *testing.T) {
	t.Parallel()
	protected := func(c *respserver.Config) { c.Runtime.Protected = true }
	_, srv, dial := serveMemory(t, protected)
	p := dial("10.0.0.9:1234")
	if got := formatReply(p.read()); !strings.HasPrefix(got, "!DENIED ") {
		t.Errorf("a remote client got %s", got)
	}
	p.wantClosed()
	dial("127.0.0.1:1234").want("PING", "PONG")
	dial("[::1]:1234").want("PING", "PONG")
	if st := srv.Stats(); st.Rejected != 1 || st.Received != 3 {
		t.Errorf("%+v", st)
	}
	srv.Reconfigure(respserver.RuntimeConfig{Protected: true, Users: respserver.PortUsers("sesame")})
	dial("10.0.0.9:1234").want("AUTH sesame", "OK")
}

// The server keeps accepting after temporary listener errors.
func TestAcceptErrorsAreRetried(t *testing.T) {
	t.Parallel()
	l, _, dial := serveMemory(t)
	dial("127.0.0.1:1").want("PING", "PONG")
	l.faults <- errors.New("too many open files")
	l.faults <- errors.New("too many open files")
	dial("127.0.0.1:1").want("PING", "PONG")
	dial("127.0.0.1:1").want("PING", "PONG")
}

// Once maxclients is reached, new connections get an error and are counted as rejected.
func TestMaxClients(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.Runtime.MaxClients = 2 })
	a, b := r.dial(t), r.dial(t)
	a.want("PING", "PONG")
	b.want("PING", "PONG")
	over := r.dial(t)
	over.wantAll("!ERR max number of clients reached")
	over.wantClosed()
	a.want("QUIT", "OK")
	a.wantClosed()
	eventually(t, "a connection slot is free", func() bool { return r.Stats().Connected == 1 })
	r.dial(t).want("PING", "PONG")
	if st := r.Stats(); st.Rejected != 1 || st.Received != 4 {
		t.Errorf("%+v", st)
	}
}

// Idle connections are closed, except for subscribers.
func TestIdleTimeout(t *testing.T) {
	t.Parallel()
	r := start(t)
	p, sub := r.dial(t), r.dial(t)
	sub.want("SUBSCRIBE a", "[subscribe a :1]")
	p.want("PING", "PONG")
	// Set the timeout only after subscribing so that it cannot disconnect the client first.
	r.Reconfigure(respserver.RuntimeConfig{Timeout: 200 * time.Millisecond})
	p.wantClosed()
	r.dial(t).wantClosed() // by now the subscriber has been idle for longer than the timeout
	sub.want("PING", "[pong ]")
}

// A client that sends byte by byte is served normally and does not delay others.
func TestSlowSender(t *testing.T) {
	t.Parallel()
	r := start(t)
	slow, quick := r.dial(t), r.dial(t)
	for _, b := range append(encode("SET a 1"), encode("GET a")...) {
		slow.sendBytes([]byte{b})
		quick.want("PING", "PONG")
	}
	slow.wantAll("OK", "1")
}

// A client can send an entire pipeline before reading any reply.
func TestPipelineBeforeTheFirstRead(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	value := strings.Repeat("v", 64<<10)
	p.want("SET a "+value, "OK")
	const n = 160 // 10 MiB of replies
	p.sendBytes(bytes.Repeat(encode("GET a"), n))
	p.send("PING")
	for range n {
		if got := p.read(); len(got.Bytes()) != len(value) {
			t.Fatalf("got %d bytes", len(got.Bytes()))
		}
	}
	p.wantAll("PONG")
	// Poll, because the counter is updated after the write.
	eventually(t, "nothing is pending", func() bool { return r.Stats().Buffers.Pending == 0 })
}

// slowReader sends a request that produces large replies, then leaves the replies unread.
func slowReader(t *testing.T, r *testServer, request []byte) {
	t.Helper()
	p := r.dial(t)
	p.want("SET a "+strings.Repeat("v", 1<<20), "OK")
	p.sendBytes(request)
}

// A client that does not read its replies is disconnected when it exceeds its output limit or the
// write timeout. Until then, its pending output is bounded.
func TestSlowReaders(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]func(*respserver.Config){
		"hard limit": func(c *respserver.Config) { c.Runtime.NormalOutput.Hard = 8 << 20 },
		"soft limit": func(c *respserver.Config) {
			c.Runtime.NormalOutput = clientconn.OutputLimit{Soft: 4 << 20, SoftFor: 100 * time.Millisecond}
		},
		"no progress":  func(c *respserver.Config) { c.WriteTimeout = 300 * time.Millisecond },
		"one reply":    func(c *respserver.Config) { c.WriteTimeout = 300 * time.Millisecond },
		"small budget": func(c *respserver.Config) { c.WriteTimeout, c.PendingBudget = 300*time.Millisecond, 4<<20 },
	} {
		request := bytes.Repeat(encode("GET a"), 1000)
		if name == "one reply" {
			request = encode("MGET" + strings.Repeat(" a", 1000))
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, limit)
			slowReader(t, r, request)
			limit := int64(0)
			eventually(t, "the slow reader is closed", func() bool {
				st := r.Stats()
				limit = max(limit, st.Buffers.Pending)
				return st.Connected == 0
			})
			if limit > 140<<20 {
				t.Errorf("%d MiB were pending", limit>>20)
			}
			if name == "small budget" && limit > 8<<20 {
				t.Errorf("%d MiB were pending with a budget of 4 MiB", limit>>20)
			}
			st := r.Stats()
			if st.Closed.TooSlow != 1 || st.Buffers.Pending != 0 {
				t.Errorf("%+v", st)
			}
			r.dial(t).want("PING", "PONG")
		})
	}
}

// Unauthenticated clients cannot accumulate pending replies.
func TestUnauthenticatedOutputIsBounded(t *testing.T) {
	t.Parallel()
	r := start(t, withPassword, func(c *respserver.Config) { c.WriteTimeout = 600 * time.Millisecond })
	// Over TCP, a full receive buffer may also stop the client from sending.
	_, dial := serveUnix(t, r)
	p := dial()
	go func() { // blocks once the server stops reading
		_ = p.conn.SetWriteDeadline(time.Now().Add(testTimeout))
		_, _ = p.conn.Write(bytes.Repeat(encode("PING"), 200_000))
	}()
	limit := int64(0)
	eventually(t, "the slow reader is closed", func() bool {
		st := r.Stats()
		limit = max(limit, st.Buffers.Pending)
		return st.Closed.TooSlow == 1
	})
	if limit > 256<<10 {
		t.Errorf("%d bytes were pending", limit)
	}
}

// A malformed request gets an error and closes only its own connection.
func TestMalformedRequests(t *testing.T) {
	t.Parallel()
	r := start(t)
	other := r.dial(t)
	for _, test := range []struct{ bytes, reply string }{
		{"*1048577\r\n", "!ERR Protocol error: invalid multibulk length"},
		{"*9223372036854775807\r\n", "!ERR Protocol error: invalid multibulk length"},
		{"*1\r\n$9223372036854775807\r\n", "!ERR Protocol error: invalid bulk length"},
		{"*1\r\n$-5\r\n", "!ERR Protocol error: invalid bulk length"},
		{"*1\r\n:5\r\n", "!ERR Protocol error: expected '$', got ':'"},
		{"SET \"a\r\n", "!ERR Protocol error: unbalanced quotes in request"},
		{"*1\r\n$4\r\nPING\r\n*1\r\nx", "PONG"},
	} {
		p := r.dial(t)
		p.sendBytes([]byte(test.bytes))
		p.wantAll(test.reply)
		if test.reply == "PONG" {
			_ = p.conn.(interface{ CloseWrite() error }).CloseWrite() // half-close
		}
		p.wantClosed()
		other.want("PING", "PONG")
	}
	if st := r.Stats(); st.Panics != 0 {
		t.Errorf("%+v", st)
	}
}

func TestInlineCommands(t *testing.T) {
	t.Parallel()
	p := start(t).dial(t)
	p.sendBytes([]byte("\r\nset a \"two words\"\r\nGET a\r\n"))
	p.wantAll("OK", "two words")
}

// Random input cannot crash the server.
func TestRandomInputAffectsOnlyItsSender(t *testing.T) {
	t.Parallel()
	rnd := testkit.Rand(t)
	r := start(t)
	chunks := []string{
		"*", "$", "\r\n", "3", "1", "0", "-1", "GET", "SET", "MULTI", "EXEC", "a", "*1\r\n$4\r\nEXEC\r\n", "*1\r\n$5\r\nMULTI\r\n",
		"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n", "*2\r\n$9\r\nSUBSCRIBE\r\n$1\r\na\r\n", "\x00", "\xff", "\"", "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r\n",
	}
	for range 200 {
		p := r.dial(t)
		var noise []byte
		for range rnd.IntN(40) {
			noise = append(noise, chunks[rnd.IntN(len(chunks))]...)
		}
		p.sendBytes(noise)
		_ = p.conn.Close()
	}
	r.dial(t).want("PING", "PONG")
	eventually(t, "all clients are unregistered", func() bool { return r.Stats().Connected <= 1 })
	if st := r.Stats(); st.Panics != 0 {
		t.Errorf("%+v", st)
	}
}

func TestIdleConnectionsAreCheap(t *testing.T) {
	// Not parallel, because the test measures the whole process.
	const n, limit = 500, 24 << 10
	_, srv, dial := serveMemory(t)
	measure := func() int64 {
		var m runtime.MemStats
		for range 3 { // garbage from earlier tests may take several cycles to be freed
			runtime.GC()
		}
		runtime.ReadMemStats(&m)
		return int64(m.HeapInuse + m.StackInuse)
	}
	before := measure()
	for range n {
		p := dial("127.0.0.1:1")
		p.want("GET a", "null")
	}
	if got := (measure() - before) / n; got > limit {
		t.Errorf("%d bytes for each idle connection, both ends included", got)
	}
	if st := srv.Stats(); st.Connected != n {
		t.Errorf("%d connections", st.Connected)
	}
}

// When its context is canceled, Serve answers in-flight commands and closes all connections.
func TestServeStopsWhenContextIsCanceled(t *testing.T) {
	t.Parallel()
	r := start(t)
	p, idle := r.dial(t), r.dial(t)
	idle.want("PING", "PONG")
	r.node.setHold(true)
	p.send("SET a 1")
	r.node.awaitHeld(t)
	r.cancel()
	idle.wantClosed()
	r.node.release(0)
	p.wantAll("OK")
	p.wantClosed()
	r.stop(t)
	// Dialing would be unreliable: another process may reuse the port.
	if err := r.ln.Close(); !errors.Is(err, net.ErrClosed) {
		t.Error("the port is still open")
	}
}

// Unset request limits default to those of Redis.
func TestRequestLimits(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.Runtime.Requests = resp.Limits{MaxBulk: 100, MaxArgs: 5} })
	p := r.dial(t)
	p.want("SET a "+strings.Repeat("v", 100), "OK")
	p.send("SET a " + strings.Repeat("v", 101))
	p.wantAll("!ERR Protocol error: invalid bulk length")
	r = start(t, func(c *respserver.Config) { c.Runtime.Requests = resp.Limits{MaxQuery: 1000} })
	p = r.dial(t)
	p.send("SET a " + strings.Repeat("v", 1000))
	p.wantClosed()
}

// P7: Client and library names are stored per connection, so their length is limited.
func TestClientLabelLengthIsLimited(t *testing.T) {
	t.Parallel()
	p := start(t).dial(t)
	const tooLong = "!ERR client name or library attribute exceeds 1024 bytes"
	limit := strings.Repeat("x", 1024)
	for _, command := range []string{"CLIENT SETNAME ", "CLIENT SETINFO LIB-NAME ", "CLIENT SETINFO LIB-VER "} {
		p.want(command+limit, "OK")
		p.want(command+limit+"x", tooLong)
	}
	p.want("HELLO 2 SETNAME "+limit+"x", tooLong)
	p.want("CLIENT GETNAME", limit)
}
