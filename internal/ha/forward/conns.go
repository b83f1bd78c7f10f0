package forward

import (
	"sync"
	"time"
)

// conns are the connections to other nodes, one for each.
type conns struct {
	mu     sync.Mutex
	open   map[string]*Conn
	closed bool
}

// ready is the connection to a node, nil if there is none or it has ended.
func (l *conns) ready(id string) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.open[id]; c != nil && !c.Broken() {
		return c
	}
	return nil
}

// keep makes c the connection to a node. If there is one already, it closes c and returns
// that one. It returns nil once all are closed.
func (l *conns) keep(id string, c *Conn) *Conn {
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

// retire has later questions go over new connections, and waits until the old ones have closed, each
// after its last answer or after bound. It calls replace for each node before closing its
// connection.
func (l *conns) retire(bound time.Duration, replace func(id string)) {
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
			c.Retire(bound)
		})
	}
	wg.Wait()
}

// close closes all, for good.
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
