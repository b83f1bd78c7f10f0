package respserver_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
)

// scrambledConn is a connection wrapper that, like TLS, buffers input from the kernel and returns
// it in smaller chunks. Each chunk holds at most one command.
type scrambledConn struct {
	net.Conn
	plain []byte
}

func (s *scrambledConn) NetConn() net.Conn { return s.Conn }

// CloseWrite stands in for an in-band close notification, as in TLS.
func (s *scrambledConn) CloseWrite() error { return nil }

func (s *scrambledConn) Write(p []byte) (int, error) { return s.Conn.Write(scramble(p)) }

func (s *scrambledConn) Read(p []byte) (int, error) {
	if len(s.plain) == 0 {
		b := make([]byte, 64<<10)
		n, err := s.Conn.Read(b)
		if err != nil {
			return 0, err
		}
		s.plain = scramble(b[:n])
	}
	n := copy(p, s.plain[:min(len(s.plain), len(encode("SET a 1")))])
	s.plain = s.plain[n:]
	return n, nil
}

func scramble(p []byte) []byte {
	out := make([]byte, len(p))
	for i, b := range p {
		out[i] = ^b
	}
	return out
}

type wrappingListener struct {
	net.Listener
	wrap func(net.Conn) net.Conn
}

func (l wrappingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(c), nil
}

// onWrappedConnections runs test once for each kind of wrapped connection.
func onWrappedConnections(t *testing.T, test func(r *testServer, p *peer)) {
	t.Helper()
	tlsServer := httptest.NewTLSServer(nil)
	tlsServer.Close()
	scrambling := func(c net.Conn) net.Conn { return &scrambledConn{Conn: c} }
	for name, ends := range map[string]struct{ server, client func(net.Conn) net.Conn }{
		"scrambled": {scrambling, scrambling},
		"TLS": {
			func(c net.Conn) net.Conn { return tls.Server(c, tlsServer.TLS) },
			func(c net.Conn) net.Conn { return tls.Client(c, &tls.Config{InsecureSkipVerify: true}) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			served := make(chan error, 1)
			go func() { served <- r.Serve(ctx, wrappingListener{ln, ends.server}) }()
			defer func() { cancel(); <-served }()
			p := dialPeer(t, ln.Addr().String())
			p.conn = ends.client(p.conn)
			p.want("PING", "PONG")
			test(r, p)
		})
	}
}

// P8: Commands buffered inside a wrapper are answered before a drain or the idle timeout closes the
// connection.
func TestCommandsInsideAWrapperAreAnswered(t *testing.T) {
	t.Parallel()
	onWrappedConnections(t, func(r *testServer, p *peer) {
		r.node.setHold(true)
		p.send("SET a 1")
		r.node.awaitHeld(p.tb)
		p.send("SET a 2")
		p.send("SET a 3")
		p.send("GET a")
		eventually(p.tb, "the commands have arrived", p.arrived)
		idle := r.dial(p.tb)
		runtime := baseConfig(r.node).Runtime
		runtime.Timeout = time.Millisecond
		r.Reconfigure(runtime)
		idle.wantClosed() // shows that the idle timeout has been checked for both clients
		r.Reconfigure(baseConfig(r.node).Runtime)
		r.startDrain()
		r.node.setHold(false)
		r.node.release(command.Replied)
		p.wantAll("OK", "OK", "OK", "3")
		p.wantClosed()
	})
}

// A disconnect unblocks a command even if the wrapper and the kernel hold more input than fits in
// the read-ahead buffer.
func TestDisconnectIsDetectedThroughWrapper(t *testing.T) {
	t.Parallel()
	if !detectsHangUpBehindData {
		t.Skip("requires POLLRDHUP")
	}
	onWrappedConnections(t, func(r *testServer, p *peer) {
		r.node.twoReplicas(0)
		p.want("SET a 1", "OK")
		p.send("WAIT 1 0")
		eventually(p.tb, "the connection is blocked", func() bool { return r.Stats().Blocked == 1 })
		p.send("SET a " + strings.Repeat("x", 100<<10))
		_ = p.conn.Close()
		eventually(p.tb, "the connection is closed", func() bool { return r.Stats().Connected == 0 })
	})
}
