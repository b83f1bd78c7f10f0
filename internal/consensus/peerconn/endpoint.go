// Package peerconn provides mutually authenticated connections between nodes. It implements the
// handshake, framing and optional TLS. It knows nothing about Raft or membership: the caller
// decides which nodes to admit.
package peerconn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// DialTimeout is the time limit for establishing a TCP connection, excluding the handshake.
	DialTimeout = 500 * time.Millisecond
	// UserTimeout is how long sent data may remain unacknowledged before the kernel closes the
	// connection (TCP_USER_TIMEOUT).
	UserTimeout = 2 * time.Second

	keepAlive = 5 * time.Second
)

// Node is the local node as seen by an Endpoint. Its methods must be safe for concurrent use.
type Node interface {
	// Keys returns the accepted handshake keys, in the order in which Dial tries them.
	Keys() [][]byte
	// Hello describes the local node. The endpoint fills in Kind and To.
	Hello() Hello
	// Admit decides whether to accept an authenticated dialer.
	Admit(Hello) Verdict
	// MergeGossip is called after a dialer is admitted. If it returns an error, the connection is
	// closed.
	MergeGossip(*Hello) error
	// Rejected is called for each rejected dialer. The hello may be unauthenticated.
	Rejected(from net.Addr, h *Hello, err *RejectedError)
}

// Config configures an Endpoint. Only TLS is optional.
type Config struct {
	Node Node
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	TLS  TLS
	Log  *loglimit.Logger
}

// Endpoint dials other nodes and serves their connections. It is safe for concurrent use.
type Endpoint struct {
	cfg      Config
	listener listener
	// handshakes is separate from the queue of the client ports, so that peers never wait behind
	// reconnecting clients.
	handshakes *certs.HandshakeQueue

	mu       sync.RWMutex
	handlers map[string]func(*Conn) // keyed by connection kind
}

// New returns an Endpoint that is not listening yet.
func New(cfg Config) *Endpoint {
	e := &Endpoint{cfg: cfg, handshakes: certs.NewHandshakeQueue(1), handlers: map[string]func(*Conn){}}
	e.listener.mu.conns = map[net.Conn][]byte{}
	return e
}

// Handle registers the handler for a connection kind, a name of at most 16 bytes. The handler owns
// the connection. Each kind can be registered once.
func (e *Endpoint) Handle(kind string, h func(*Conn)) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, taken := e.handlers[kind]; taken || kind == "" || len(kind) > maxKind {
		return fmt.Errorf("connection kind %q is invalid or already registered", kind)
	}
	e.handlers[kind] = h
	return nil
}

func (e *Endpoint) handler(kind string) func(*Conn) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.handlers[kind]
}

// Serve accepts connections until Close is called, and then waits for their handlers to return.
func (e *Endpoint) Serve(ctx context.Context) {
	var wg sync.WaitGroup
	for _, socket := range e.listener.sockets {
		wg.Go(func() { e.accept(ctx, socket, &wg) })
	}
	wg.Wait()
}

func (e *Endpoint) accept(ctx context.Context, socket net.Listener, wg *sync.WaitGroup) {
	for {
		conn, err := socket.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			e.cfg.Log.Log("accept", slog.LevelWarn, "failed to accept peer connection", "err", err)
			if !clock.Sleep(ctx, 50*time.Millisecond) {
				return
			}
			continue
		}
		conn = tune(conn)
		if !e.listener.track(conn) {
			return
		}
		if e.listener.beginHandshake(conn) {
			e.cfg.Log.Log("handshakes", slog.LevelWarn, "too many concurrent handshakes; closed the oldest one from the busiest host", "newest_from", conn.RemoteAddr())
		}
		wg.Go(func() { e.serveConn(conn) })
	}
}

func (e *Endpoint) serveConn(raw net.Conn) {
	node, conn := e.cfg.Node, e.secureInbound(&trackedConn{raw, &e.listener})
	remote, err := acceptHandshake(conn, node.Keys(), node.Hello(), e.admit)
	e.listener.endHandshake(raw)
	if err == nil {
		err = node.MergeGossip(&remote)
	}
	if err != nil {
		e.logFailure(conn, &remote, err)
		closeConn(conn)
		return
	}
	// The secret may have been retired during the handshake.
	if !e.listener.setKey(raw, remote.key) || !e.acceptsKey(remote.key) {
		closeConn(conn)
		return
	}
	e.handler(remote.Kind)(&Conn{conn, remote})
}

func (e *Endpoint) admit(h Hello) Verdict {
	v := e.cfg.Node.Admit(h)
	if v == Accepted && e.handler(h.Kind) == nil {
		return UnknownKind
	}
	return v
}

func (e *Endpoint) acceptsKey(key []byte) bool {
	return slices.ContainsFunc(e.cfg.Node.Keys(), func(k []byte) bool { return bytes.Equal(k, key) })
}

func (e *Endpoint) logFailure(conn net.Conn, remote *Hello, err error) {
	host := remoteHost(conn)
	if e.logTLSFailure("inbound", host, err) {
		return
	}
	if r, ok := errors.AsType[*RejectedError](err); ok {
		e.cfg.Node.Rejected(conn.RemoteAddr(), remote, r)
		return
	}
	e.cfg.Log.LogAttempt("handshake "+host, slog.LevelInfo, "handshake on the Raft port failed", "from", conn.RemoteAddr(), "err", err)
}

// Target identifies the node to dial and the purpose of the connection.
type Target struct {
	Addr string
	ID   string // expected node ID, or AnyNode
	Kind string
	// If ProgressTimeout is not 0, an expired deadline is extended by this duration as long as data
	// is still being delivered.
	ProgressTimeout time.Duration
}

// Dial opens an authenticated connection, trying each key until the remote node accepts one. If
// that node rejects the connection, the error is a *RejectedError.
func (e *Endpoint) Dial(ctx context.Context, to Target) (c *Conn, err error) {
	err = &RejectedError{Verdict: BadSecret} // returned if there are no keys
	for _, key := range e.cfg.Node.Keys() {
		c, err = e.dialWithKey(ctx, key, to)
		if r, ok := errors.AsType[*RejectedError](err); !ok || r.Verdict != BadSecret {
			break
		}
	}
	return c, err
}

func (e *Endpoint) dialWithKey(ctx context.Context, key []byte, to Target) (*Conn, error) {
	limited, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	conn, err := e.cfg.Dial(limited, "tcp", to.Addr)
	if err != nil {
		return nil, err
	}
	conn = tune(conn)
	if to.ProgressTimeout > 0 {
		// Wrap below TLS, where a partial write can be resumed.
		conn = withProgress(conn, to.ProgressTimeout)
	}
	conn = e.secureOutbound(conn, to.Addr)
	local := e.cfg.Node.Hello()
	local.Kind, local.To = to.Kind, to.ID
	defer context.AfterFunc(ctx, func() { closeConn(conn) })()
	remote, err := dialHandshake(conn, key, local)
	if err != nil {
		e.logTLSFailure("outbound", to.Addr, err)
		closeConn(conn)
		return nil, err
	}
	return &Conn{conn, remote}, nil
}

func remoteHost(conn net.Conn) string { return HostOf(conn.RemoteAddr().String()) }

// HostOf returns addr without its port, if it has one.
func HostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}
