package peerconn

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
)

// maxHandshakes limits concurrent inbound handshakes. When the limit is exceeded, the oldest
// handshake from the busiest address is closed. Legitimate handshakes are short, so a flood barely
// affects nodes at other addresses.
const maxHandshakes = 64

// listener tracks the listening sockets and the connections to close on shutdown.
type listener struct {
	sockets []net.Listener // empty unless listening

	mu struct {
		sync.Mutex
		conns       map[net.Conn][]byte // each connection's handshake key; nil until authenticated
		handshaking []net.Conn          // connections still in the handshake, oldest first
		closed      bool
	}
}

// Listen creates the listening sockets by calling open. If open fails, Listen closes any sockets
// that it returned. Listen must be called before the endpoint is used concurrently.
func (e *Endpoint) Listen(open func() ([]net.Listener, error)) error {
	sockets, err := open()
	if err == nil && len(sockets) == 0 {
		err = errors.New("no address to listen on")
	}
	if err != nil {
		closeSockets(sockets)
		return fmt.Errorf("raft port: %w", err)
	}
	e.listener.sockets = sockets
	return nil
}

// Addr returns the first listening address, or nil if the endpoint is not listening.
func (e *Endpoint) Addr() net.Addr {
	if len(e.listener.sockets) == 0 {
		return nil
	}
	return e.listener.sockets[0].Addr()
}

// Track wraps an outbound connection so that it is closed when the endpoint closes.
func (e *Endpoint) Track(c net.Conn) (net.Conn, error) {
	if !e.listener.track(c) {
		return nil, net.ErrClosed
	}
	return &trackedConn{c, &e.listener}, nil
}

// DisconnectAll closes all authenticated inbound connections.
func (e *Endpoint) DisconnectAll() { e.listener.closeInvalid(func([]byte) bool { return false }) }

// DisconnectRetired closes the inbound connections whose key is no longer accepted.
func (e *Endpoint) DisconnectRetired() { e.listener.closeInvalid(e.acceptsKey) }

// Close closes the listening sockets and all inbound and tracked connections.
func (e *Endpoint) Close() {
	l := &e.listener
	closeSockets(l.sockets)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.closed = true
	for c := range l.mu.conns {
		closeConn(c)
	}
}

func closeSockets(sockets []net.Listener) {
	for _, s := range sockets {
		_ = s.Close() // the socket is released even on error
	}
}

// track registers a connection to be closed on shutdown. After shutdown it closes the connection
// and returns false.
func (l *listener) track(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		closeConn(c)
		return false
	}
	l.mu.conns[c] = nil
	return true
}

// setKey records the key that authenticated c, and reports whether c is still open.
func (l *listener) setKey(c net.Conn, key []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, open := l.mu.conns[c]
	if open {
		l.mu.conns[c] = key
	}
	return open
}

func (l *listener) closeInvalid(valid func(key []byte) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c, key := range l.mu.conns {
		if key != nil && !valid(key) {
			closeConn(c)
		}
	}
}

func (l *listener) drop(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.conns, c)
}

// beginHandshake registers a handshake and reports whether another one was evicted.
func (l *listener) beginHandshake(c net.Conn) (evicted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if evicted = len(l.mu.handshaking) == maxHandshakes; evicted {
		at := oldestOfBusiest(l.mu.handshaking)
		closeConn(l.mu.handshaking[at])
		l.mu.handshaking = slices.Delete(l.mu.handshaking, at, at+1)
	}
	l.mu.handshaking = append(l.mu.handshaking, c)
	return evicted
}

func oldestOfBusiest(conns []net.Conn) int {
	from, first := map[string]int{}, 0
	for _, c := range conns {
		from[remoteHost(c)]++
	}
	for i, c := range conns {
		if from[remoteHost(c)] > from[remoteHost(conns[first])] {
			first = i
		}
	}
	return first
}

func (l *listener) endHandshake(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.handshaking = slices.DeleteFunc(l.mu.handshaking, func(other net.Conn) bool { return other == c })
}

type trackedConn struct {
	net.Conn
	parent *listener
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.parent.drop(c.Conn)
	return c.Conn.Close()
}

// NetConn returns the underlying connection.
func (c *trackedConn) NetConn() net.Conn { return c.Conn }
