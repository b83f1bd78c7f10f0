package forward

import (
	"sync"
	"time"
)

// conns holds one connection per peer.
type conns struct {
	mu      sync.Mutex
	open    map[string]*Conn
	dialing map[string]chan struct{} // attempts in progress; see dialOnce
	dials   sync.WaitGroup
	closed  bool
}

func (l *conns) get(id string) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.open[id]; c != nil && !c.Broken() {
		return c
	}
	return nil
}

// dialOnce runs dial on a new goroutine, unless the peer is already being dialed. It returns a
// channel that is closed when the attempt ends, or nil if the peer is connected or l is closed.
func (l *conns) dialOnce(id string, dial func()) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.open[id]; l.closed || c != nil && !c.Broken() {
		return nil
	}
	if done := l.dialing[id]; done != nil {
		return done
	}

	done := make(chan struct{})
	l.dialing[id] = done
	l.dials.Go(func() {
		dial()

		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.dialing, id)
		close(done)
	})
	return done
}

// add stores c as the connection to a peer, in place of a broken one. It closes c if l is closed.
func (l *conns) add(id string, c *Conn) {
	l.mu.Lock()
	drop := c
	if !l.closed {
		drop, l.open[id] = l.open[id], c
	}
	l.mu.Unlock()

	if drop != nil {
		drop.Close()
	}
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
	l.dials.Wait()
}
