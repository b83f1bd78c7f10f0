package cluster

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
)

// maxHandshakes is how many inbound handshakes may be under way. With more, the address that has most
// of them loses its oldest one: strangers hinder those at other addresses as little as possible, and
// handshakes of nodes are over in a moment.
const maxHandshakes = 64

// listener is the listening sockets and the connections accepted from them.
type listener struct {
	sockets []net.Listener // at least one

	mu struct {
		sync.Mutex
		conns   map[net.Conn][]byte // with the key that the other node has proved, nil before
		shaking []net.Conn          // of conns: whose handshake is under way, the oldest first
		closed  bool
	}
}

// listen opens the raft port with open, at every address or none.
func listen(open func() ([]net.Listener, error)) (*listener, error) {
	sockets, err := open()
	ln := &listener{sockets: sockets}
	ln.mu.conns = map[net.Conn][]byte{}
	if err == nil && len(sockets) == 0 {
		err = errors.New("there is no address to listen on")
	}
	if err != nil {
		ln.shutdown()
		return nil, fmt.Errorf("raft port: %w", err)
	}
	return ln, nil
}

// keep adds a connection that shutdown must close. After shutdown it closes the connection and
// reports false.
func (l *listener) keep(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		closeConn(c)
		return false
	}
	l.mu.conns[c] = nil
	return true
}

// proved notes with which key a connection was opened. It reports false if it was closed meanwhile.
func (l *listener) proved(c net.Conn, key []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, open := l.mu.conns[c]
	if open {
		l.mu.conns[c] = key
	}
	return open
}

// closeOthers closes the connections that were opened with a key that is not valid.
func (l *listener) closeOthers(valid func(key []byte) bool) {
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

// beginHandshake records a handshake. It reports whether it had to end another one.
func (l *listener) beginHandshake(c net.Conn) (crowded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if crowded = len(l.mu.shaking) == maxHandshakes; crowded {
		at := fromBusiest(l.mu.shaking)
		closeConn(l.mu.shaking[at])
		l.mu.shaking = slices.Delete(l.mu.shaking, at, at+1)
	}
	l.mu.shaking = append(l.mu.shaking, c)
	return crowded
}

// fromBusiest is the first connection from the address that has most of them.
func fromBusiest(conns []net.Conn) int {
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
	l.mu.shaking = slices.DeleteFunc(l.mu.shaking, func(other net.Conn) bool { return other == c })
}

func (l *listener) shutdown() {
	for _, s := range l.sockets {
		_ = s.Close() // it is closed in any case
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.closed = true
	for c := range l.mu.conns {
		closeConn(c)
	}
}

// acceptedConn is a connection that its listener forgets when it is closed.
type acceptedConn struct {
	net.Conn
	from *listener
}

// Close closes the connection.
func (c *acceptedConn) Close() error {
	c.from.drop(c.Conn)
	return c.Conn.Close()
}
