package adminhttp

import (
	"net"
	"slices"
	"sync"
)

// These limits keep connections from exhausting the process's file descriptors. Local connections
// have a separate limit so that remote clients cannot lock out the node's own health check.
const (
	maxConnections = 224
	maxLocal       = 32
)

// connLimiter tracks the open connections of all of a server's listeners. At the limit, a new
// connection evicts the least recently active one.
type connLimiter struct {
	mu     sync.Mutex
	remote []*trackedConn // guarded by mu; least recently active first
	local  []*trackedConn // same as remote, but for local connections
}

type trackedConn struct {
	net.Conn
	all   *connLimiter
	local bool
}

type listener struct {
	net.Listener
	conns *connLimiter
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.conns.add(conn), nil
}

// list returns the list that c belongs to, and that list's size limit. The caller holds mu.
func (p *connLimiter) list(c *trackedConn) (list *[]*trackedConn, limit int) {
	if c.local {
		return &p.local, maxLocal
	}
	return &p.remote, maxConnections
}

func (p *connLimiter) add(conn net.Conn) *trackedConn {
	c := &trackedConn{Conn: conn, all: p, local: isLocal(conn)}
	p.mu.Lock()
	defer p.mu.Unlock()
	list, limit := p.list(c)
	if len(*list) == limit {
		_ = (*list)[0].Conn.Close() // the client can reconnect
		*list = slices.Delete(*list, 0, 1)
	}
	*list = append(*list, c)
	return c
}

func (p *connLimiter) touch(c *trackedConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if list, _ := p.list(c); slices.Contains(*list, c) {
		*list = append(without(*list, c), c)
	}
}

func (p *connLimiter) remove(c *trackedConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list, _ := p.list(c)
	*list = without(*list, c)
}

func without(list []*trackedConn, c *trackedConn) []*trackedConn {
	return slices.DeleteFunc(list, func(o *trackedConn) bool { return o == c })
}

func (c *trackedConn) Close() error {
	c.all.remove(c)
	return c.Conn.Close()
}

func (c *trackedConn) NetConn() net.Conn { return c.Conn }

func isLocal(conn net.Conn) bool {
	remote, ok := conn.RemoteAddr().(*net.TCPAddr)
	local, also := conn.LocalAddr().(*net.TCPAddr)
	return ok && also && (remote.IP.IsLoopback() || remote.IP.Equal(local.IP))
}
