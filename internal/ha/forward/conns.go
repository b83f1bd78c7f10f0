package forward

import (
	"sync"
	"time"
)

// conns holds one connection per peer.
type conns struct {
	mu     sync.Mutex
	open   map[string]*Conn
	closed bool
}

func (l *conns) get(id string) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.open[id]; c != nil && !c.Broken() {
		return c
	}
	return nil
}

// add stores c as the connection to a peer and returns it. If the peer already has a live
// connection, add closes c and returns the existing one. It returns nil if l is closed.
func (l *conns) add(id string, c *Conn) *Conn {
	l.mu.Lock()
	old := l.open[id]
	drop := old
	switch {
	case l.closed:
		drop, c = c, nil
	case old != nil && !old.Broken():
		drop, c = c, old
	default:
		l.open[id] = c
	}
	l.mu.Unlock()
	if drop != nil {
		drop.Close()
	}
	return c
}

// retire directs future requests to new connections and waits for the old ones to close. It first
// calls replace with the peer ID of each old connection. An old connection closes after its last
// response or when the timeout expires.
func (l *conns) retire(timeout time.Duration, replace func(id string)) {
	l.mu.Lock()
	old := l.open
	if !l.closed {
		l.open = map[string]*Conn{}
	}
	l.mu.Unlock()
	var wg sync.WaitGroup
	for id, c := range old {
		wg.Go(func() {
			if !c.Broken() {
				replace(id)
			}
			c.Retire(timeout)
		})
	}
	wg.Wait()
}

func (l *conns) close() {
	l.mu.Lock()
	l.closed = true
	open := l.open
	l.open = nil
	l.mu.Unlock()
	for _, c := range open {
		c.Close()
	}
}
