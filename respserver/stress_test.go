package respserver_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// countReplies sends INCR pipelines until the connection closes and returns the number of replies.
func countReplies(p *peer, key string, depth int) (answered int) {
	request := bytes.Repeat(encode("INCR "+key), depth)
	for {
		_ = p.conn.SetWriteDeadline(time.Now().Add(testTimeout))
		if _, err := p.conn.Write(request); err != nil {
			break
		}
		for range depth {
			if _, err := p.tryRead(testTimeout); err != nil {
				return answered
			}
			answered++
		}
	}
	for { // drain the remaining replies
		if _, err := p.tryRead(testTimeout); err != nil {
			return answered
		}
		answered++
	}
}

// CloseClients loses no replies: a command is answered if and only if it was executed.
func TestCloseClientsLosesNoReplies(t *testing.T) {
	t.Parallel()
	r := start(t)
	const clients = 8
	for round := range 5 {
		answered := make([]int, clients)
		var wg sync.WaitGroup
		for i := range clients {
			p := r.dial(t)
			p.want("PING", "PONG")
			wg.Go(func() { answered[i] = countReplies(p, key(round, i), 1+i) })
		}
		eventually(t, "all clients have written", func() bool { return r.node.batches.Load() > int64(200*(round+1)) })
		r.CloseClients()
		wg.Wait()
		p := r.dial(t)
		for i, n := range answered {
			if got := p.do("GET " + key(round, i)); got != strconv.Itoa(n) && (n > 0 || got != "null") {
				t.Errorf("round %d client %d: %s executed, %d answered", round, i, got, n)
			}
		}
		p.want("QUIT", "OK")
	}
}

func key(round, i int) string { return fmt.Sprintf("k%d-%d", round, i) }

// Clients connect and disconnect concurrently with CLIENT LIST and CLIENT KILL.
func TestConnectionChurn(t *testing.T) {
	t.Parallel()
	r := start(t)
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for range 4 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				p := r.dial(t)
				p.send("CLIENT SETNAME x", "SUBSCRIBE a", "UNSUBSCRIBE a", "MULTI", "SET a 1", "EXEC")
				_, _ = p.tryRead(testTimeout) // the client may have been killed
				_ = p.conn.Close()
			}
		})
	}
	admin := r.dial(t)
	for range 100 {
		if list := admin.do("CLIENT LIST"); !strings.HasPrefix(list, "id=") {
			t.Errorf("CLIENT LIST: %s", list)
		}
		if n := admin.do("CLIENT KILL TYPE normal SKIPME yes"); !strings.HasPrefix(n, ":") {
			t.Errorf("CLIENT KILL: %s", n)
		}
		_ = r.Stats()
	}
	close(stop)
	wg.Wait()
	admin.want("PING", "PONG")
}

// A connection without a file descriptor can receive large replies.
func TestConnectionWithoutDescriptor(t *testing.T) {
	t.Parallel()
	_, srv, dial := serveMemory(t)
	p := dial("127.0.0.1:1")
	value := strings.Repeat("v", 300<<10)
	for range 3 {
		p.want("SET a "+value, "OK")
		p.want("GET a", value)
		p.send("GET a", "PING", "GET a")
		p.wantAll(value, "PONG", value)
	}
	eventually(t, "no output is pending", func() bool { return srv.Stats().Buffers.Pending == 0 })
}

// New request limits also apply to existing connections.
func TestReconfigureChangesRequestLimits(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.want("SET a "+strings.Repeat("v", 200), "OK")
	r.Reconfigure(respserver.RuntimeConfig{Requests: resp.Limits{MaxBulk: 100}})
	p.want("PING", "PONG") // the new limits take effect after this command
	p.send("SET a " + strings.Repeat("v", 200))
	p.wantAll("!ERR Protocol error: invalid bulk length")
	p.wantClosed()
}

// Connections stay open as long as the server has at least one listener.
func TestSeveralListeners(t *testing.T) {
	t.Parallel()
	_, srv, dial := serveMemory(t)
	var lc net.ListenConfig
	ln, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	second := make(chan error, 1)
	go func() { second <- srv.Serve(t.Context(), ln) }()
	p := dialPeer(t, ln.Addr().String())
	p.want("SET a 1", "OK")
	dial("127.0.0.1:1").want("GET a", "1")
	_ = ln.Close()
	if err := <-second; err == nil {
		t.Error("Serve returned nil after its listener failed")
	}
	p.want("GET a", "1")
	if srv.Stats().Connected != 2 {
		t.Errorf("%+v", srv.Stats())
	}
}

// FuzzConnection checks that no input makes a connection panic, hang or leak.
func FuzzConnection(f *testing.F) {
	n := newFakeNode()
	cfg := baseConfig(n)
	table, err := command.Join(dataSpecs(), respserver.ConnectionSpecs(), respserver.TransactionSpecs(), respserver.ServerSpecs(), respserver.SubscribeSpecs())
	if err != nil {
		f.Fatal(err)
	}
	cfg.Table = table
	srv := respserver.New(cfg)
	l := newMemoryListener()
	done := make(chan error, 1)
	go func() { done <- srv.Serve(context.Background(), l) }()
	f.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	for s := range table.Each() {
		f.Add(encode(strings.ReplaceAll(s.FullName(), "|", " ") + " 1 0"))
	}
	f.Add([]byte("*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r\n*1\r\n$4\r\nEXEC\r\n"))
	f.Add([]byte("SUBSCRIBE a\r\nHELLO 3\r\nRESET\r\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		clientEnd, serverEnd := net.Pipe()
		l.conns <- serverEnd
		p := &peer{tb: t, conn: clientEnd}
		go func() {
			_ = clientEnd.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = clientEnd.Write(data)
			_, _ = clientEnd.Write([]byte("\r\nQUIT\r\n"))
			_, _ = clientEnd.Write(encode("CLIENT KILL TYPE normal SKIPME no"))
			_ = clientEnd.Close()
		}()
		for {
			_, err := p.tryRead(testTimeout)
			if slow, ok := errors.AsType[net.Error](err); ok && slow.Timeout() {
				t.Fatal("the connection hangs")
			}
			if err != nil {
				break
			}
		}
		if st := srv.Stats(); st.Panics != 0 {
			t.Fatal("the server panicked")
		}
	})
}

// A Serve call may start while the previous one is stopping, which happens when a node is stopped
// right after startup.
func TestServeMayStartWhileStopping(t *testing.T) {
	t.Parallel()
	cfg := baseConfig(newFakeNode())
	cfg.Table = dataTable(t)
	srv := respserver.New(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var wg sync.WaitGroup
	for range 50 {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			if err := srv.Serve(ctx, ln); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}
