package respserver_test

import (
	"bytes"
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/respserver"
)

// serveUnix adds a Unix socket listener to a server and returns its path and a dial function.
func serveUnix(t *testing.T, r *testServer) (path string, dial func() *peer) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "s")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	return path, func() *peer {
		conn, err := new(net.Dialer).DialContext(t.Context(), "unix", path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return &peer{tb: t, conn: conn}
	}
}

// Unix socket clients count as local for protected mode and enable-debug-command. CLIENT LIST and
// CLIENT KILL identify them by the socket path.
func TestUnixSocketClients(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.Runtime.Protected, c.Runtime.DebugCommand = true, "local" })
	path, dial := serveUnix(t, r)
	p, other := dial(), r.dial(t)
	p.want("SET a 1", "OK")
	p.want("DEBUG SLEEP 0", "OK")
	other.want("GET a", "1")
	other.send("CLIENT LIST TYPE normal")
	list := formatReply(other.read())
	for _, want := range []string{" addr=" + path + ":0 laddr=" + path + ":0 ", " flags=U ", " flags=N "} {
		if !strings.Contains(list, want) {
			t.Errorf("CLIENT LIST returned %q, want %q", list, want)
		}
	}
	other.want("CLIENT KILL ADDR "+path+":0", ":1")
	p.wantClosed()
	other.want("PING", "PONG")
}

// The server notices when a blocked Unix socket client disconnects, even if the EOF follows more
// input than the read-ahead buffer holds.
func TestBlockedUnixClientDisconnect(t *testing.T) {
	t.Parallel()
	if !detectsHangUpBehindData {
		t.Skip("requires POLLRDHUP")
	}
	r := start(t)
	r.node.twoReplicas(0)
	_, dial := serveUnix(t, r)
	for _, leave := range []func(c *net.UnixConn) error{(*net.UnixConn).Close, (*net.UnixConn).CloseWrite} {
		p := dial()
		p.want("SET a 1", "OK")
		p.send("WAIT 1 0")
		eventually(t, "the connection is blocked", func() bool { return r.Stats().Blocked == 1 })
		p.sendBytes(bytes.Repeat(encode("INCR a"), 1000))
		if err := leave(p.conn.(*net.UnixConn)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the client is unregistered", func() bool { return r.Stats().Connected == 0 })
	}
}

// After a long period without clients, the next client's idle time is measured from its arrival.
func TestIdleTimeoutAfterQuietPeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit = 5 * time.Second
		_, srv, dial := serveMemory(t, func(c *respserver.Config) { c.Runtime.Timeout = limit })
		for range 3 {
			<-time.After(time.Hour)
			p := dial("127.0.0.1:1")
			for range 3 {
				p.want("PING", "PONG")
				<-time.After(limit - time.Second)
			}
			if got := srv.Stats().Connected; got != 1 {
				t.Fatalf("%d clients are connected before the idle timeout", got)
			}
			<-time.After(2 * time.Second)
			synctest.Wait()
			if got := srv.Stats().Connected; got != 0 {
				t.Fatalf("%d clients are connected after the idle timeout", got)
			}
			p.wantClosed()
		}
	})
}
