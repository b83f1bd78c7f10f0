package respserver

import (
	"errors"
	"os"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
)

// A busy connection reuses its buffers, and its goroutine's stack grows to fit the deepest command.
// Most connections in a client's pool are idle, however, so an idle connection parks: it drops its
// buffers and continues on a new goroutine, which has a minimal stack. Housekeeping decides when,
// so busy connections need no timers or extra system calls.

// parkTicks is how long a connection or its delivery goroutines must be idle before they park.
const parkTicks = int64(time.Second / clientconn.TickPeriod)

// parkIfIdle tells the connection's idle goroutines to park. It is safe for concurrent use.
func (c *client) parkIfIdle(tick int64) {
	if c.lc.idleFor(tick) > parkTicks {
		c.lc.beginParking()
	}
	p := &c.pushes
	if sent := p.lastSent.Load(); sent != 0 && tick-sent > parkTicks && p.lastSent.CompareAndSwap(sent, 0) {
		p.idle.Broadcast()
	}
}

// beginParking interrupts the connection's read, unless the connection is busy, closing or parked.
func (l *lifecycle) beginParking() {
	l.sleepMu.Lock()
	defer l.sleepMu.Unlock()
	if l.bits.CompareAndSwap(0, stateParking) {
		l.sock.Interrupt()
	}
}

// endParking undoes beginParking and sets the given state flags. It also undoes the interruption by
// a concurrent closeGracefully, so the caller must check stateClosing before it reads again.
func (l *lifecycle) endParking(state uint32) {
	l.sleepMu.Lock()
	defer l.sleepMu.Unlock()
	l.sock.Resume()
	l.bits.Or(state)
	l.bits.And(^uint32(stateParking))
}

// park releases the connection's buffers if beginParking caused the given read error, and reports
// whether it did so. The caller must then run awaitInput on a new goroutine.
func (c *client) park(err error) bool {
	if !c.lc.is(stateParking) || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	if c.lc.endParking(stateParked); c.lc.is(stateClosing) {
		return false
	}
	c.seg.steps, c.seg.batch, c.seg.cursor.keys = nil, nil, nil
	c.in.rd.Release()
	c.in.charge()
	return true
}

// awaitInput blocks a parked connection until there is something to read, and then serves it.
func (c *client) awaitInput() {
	c.sock.AwaitInput()
	c.lc.bits.And(^uint32(stateParked))
	c.serve()
}
