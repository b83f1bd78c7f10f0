package adminhttp

import (
	"net"
	"slices"
	"sync"
)

// How many connections may be open at once: the process needs its descriptors elsewhere. Those from
// this machine have places of their own, so that other machines cannot keep the node's own health
// check out.
const (
	maxConnections = 224
	maxOwn         = 32
)

// places are the open connections of all listeners of a server. If there are too many, a new one
// replaces the one whose last request is the oldest.
type places struct {
	mu     sync.Mutex
	others []*placed // guarded by mu; in the order of their last requests
	own    []*placed // guarded by mu; the same, from this machine
}

// placed is a connection with a place, which it leaves when it is closed.
type placed struct {
	net.Conn
	all *places
	own bool
}

// listener gives each connection a place.
type listener struct {
	net.Listener
	places *places
}

// Accept returns the next connection.
func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.places.take(conn), nil
}

// list is the list that a connection belongs to, and how long it may be. The caller holds the lock.
func (p *places) list(c *placed) (list *[]*placed, most int) {
	if c.own {
		return &p.own, maxOwn
	}
	return &p.others, maxConnections
}

func (p *places) take(conn net.Conn) *placed {
	c := &placed{Conn: conn, all: p, own: fromHere(conn)}
	p.mu.Lock()
	defer p.mu.Unlock()
	list, most := p.list(c)
	if len(*list) == most {
		_ = (*list)[0].Conn.Close() // its client may connect again
		*list = slices.Delete(*list, 0, 1)
	}
	*list = append(*list, c)
	return c
}

// renew records that a connection brings a request.
func (p *places) renew(c *placed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if list, _ := p.list(c); slices.Contains(*list, c) {
		*list = append(without(*list, c), c)
	}
}

func (p *places) leave(c *placed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list, _ := p.list(c)
	*list = without(*list, c)
}

func without(list []*placed, c *placed) []*placed {
	return slices.DeleteFunc(list, func(o *placed) bool { return o == c })
}

// Close closes the connection.
func (c *placed) Close() error {
	c.all.leave(c)
	return c.Conn.Close()
}

// fromHere reports whether the other end of a connection is on this machine.
func fromHere(conn net.Conn) bool {
	remote, ok := conn.RemoteAddr().(*net.TCPAddr)
	local, also := conn.LocalAddr().(*net.TCPAddr)
	return ok && also && (remote.IP.IsLoopback() || remote.IP.Equal(local.IP))
}
