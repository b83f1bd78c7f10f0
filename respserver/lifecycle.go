package respserver

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Connection state flags.
const (
	stateBusy    = 1 << iota // executing a pipeline
	stateClosing             // close as soon as the connection is not busy
	stateBlocked             // in a command that may block indefinitely, such as WAIT
	stateLinger              // call Server.linger before closing
	stateClosed
	stateParking // the read was interrupted so that the connection can park; see parkIfIdle
	stateParked  // the connection has parked and received no input since
)

// lifecycle controls when a connection closes. Other goroutines must close the connection through
// it, so that in-flight commands are answered first. Except for the closing field, it is safe for
// concurrent use.
type lifecycle struct {
	sock       *clientconn.Socket
	created    int64 // tick at which the connection was accepted
	bits       atomic.Uint32
	lastActive atomic.Int64 // tick of the last read, or of the last change between idle and busy
	pipelines  atomic.Int64 // number of pipelines started
	waitStart  atomic.Int64 // value of waitTick when the current log or cluster wait began, or 0
	ctx        context.Context
	cancel     context.CancelFunc
	wake       chan wakeup // wakes a blocked command
	asleep     atomic.Bool // the connection's goroutine is inside the sleep method
	sawReplica atomic.Bool // the client considers this node a replica; see missedPromotion
	sawMaster  atomic.Bool // the client considers this node the master; see missedDemotion
	draining   atomic.Bool // close after the next reply that ends an exchange; see shouldDrain
	sleepMu    sync.Mutex  // makes interrupting a read atomic with checking the reason to do so

	// closing is true if the connection will close without running any more commands. It is owned
	// by the connection's goroutine.
	closing bool
}

type wakeup uint8

const (
	// CLIENT UNBLOCK … TIMEOUT: reply as if the command had timed out.
	wakeTimeout      wakeup = iota
	wakeError               // CLIENT UNBLOCK … ERROR
	wakeClosing             // the server is closing the connection
	wakeDisconnected        // the client has disconnected
	wakeNone                // the command completed without being woken
)

func (w wakeup) closes() bool { return w == wakeClosing || w == wakeDisconnected }

func (l *lifecycle) init(ctx context.Context, sock *clientconn.Socket, tick int64) {
	l.sock, l.created = sock, tick
	l.lastActive.Store(tick)
	l.ctx, l.cancel = context.WithCancel(ctx)
	l.wake = make(chan wakeup, 1)
}

func (l *lifecycle) is(state uint32) bool { return l.bits.Load()&state != 0 }

// begin marks the connection busy. It returns false if the connection should close instead.
func (l *lifecycle) begin(tick int64) bool {
	l.lastActive.Store(tick)
	l.pipelines.Add(1)
	old := l.bits.Or(stateBusy)
	if old&stateParking != 0 { // input arrived first
		l.endParking(0)
	}
	return old&(stateClosing|stateClosed) == 0
}

// end marks the connection idle. It returns false if the connection should close now.
func (l *lifecycle) end(tick int64) bool {
	l.lastActive.Store(tick)
	return l.bits.And(^uint32(stateBusy))&(stateClosing|stateClosed) == 0
}

// closeAfterReply closes the connection immediately if it is idle, and otherwise after the
// in-flight commands are answered.
func (l *lifecycle) closeAfterReply() {
	old := l.bits.Or(stateClosing)
	if old&stateBusy == 0 {
		l.close()
		return
	}
	if old&stateBlocked != 0 {
		l.unblock(wakeClosing)
	}
}

// closeGracefully signals the connection's goroutine to close the connection, which gives it a
// chance to call Server.linger. A busy connection sends its replies first.
func (l *lifecycle) closeGracefully() {
	if l.bits.Or(stateClosing)&stateBusy == 0 {
		l.sock.Interrupt()
	}
}

// closeLingering is like closeGracefully, but also interrupts a blocked command, and makes sure
// that unread input does not cause the client to lose its last replies.
func (l *lifecycle) closeLingering() {
	l.bits.Or(stateLinger)
	l.closeGracefully()
	l.unblock(wakeClosing)
}

func (l *lifecycle) close() {
	if l.bits.Or(stateClosed)&stateClosed != 0 {
		return
	}
	l.cancel()
	l.sock.Close()
}

// block marks the connection as blocked until the returned function is called. The returned channel
// receives a value when the wait is interrupted or the client disconnects.
//
// A goroutine reads ahead in the meantime so that a disconnected client cannot leave a command
// blocked forever.
func (l *lifecycle) block() (woken <-chan wakeup, unblocked func()) {
	l.beginBlocked()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if ended := l.sock.ReadAhead(); ended {
			l.unblock(wakeDisconnected)
		}
	}()
	return l.wake, func() {
		l.sock.Interrupt()
		<-done
		l.sock.Resume()
		l.endBlocked()
	}
}

// beginBlocked marks the connection as blocked, unless it already is.
func (l *lifecycle) beginBlocked() {
	if l.is(stateBlocked) {
		return
	}
	select {
	case <-l.wake: // discard a stale wakeup from an earlier wait
	default:
	}
	if l.bits.Or(stateBlocked)&stateClosing != 0 {
		l.unblock(wakeClosing)
	}
}

func (l *lifecycle) endBlocked() { l.bits.And(^uint32(stateBlocked)) }

// sleep is like block but reads ahead on the calling goroutine. It returns when interruptSleep or
// unblock is called, a nonzero timeout expires, or the client disconnects. It may also return
// spuriously. The done callback reports whether the awaited event has already happened.
//
// The connection stays blocked until endBlocked, so a command that sleeps repeatedly misses no
// wakeup in between.
func (l *lifecycle) sleep(timeout time.Duration, done func() bool) {
	if timeout > 0 {
		l.sock.SetReadDeadline(clock.Deadline(timeout))
	}
	l.setAsleep(true)
	l.beginBlocked()
	if !done() && len(l.wake) == 0 && l.sock.ReadAhead() {
		l.unblock(wakeDisconnected)
	}
	l.setAsleep(false)
	l.sock.Resume()
}

func (l *lifecycle) setAsleep(on bool) {
	l.sleepMu.Lock()
	defer l.sleepMu.Unlock()
	l.asleep.Store(on)
}

func (l *lifecycle) interruptSleep() {
	l.sleepMu.Lock()
	defer l.sleepMu.Unlock()
	if l.asleep.Load() {
		l.sock.Interrupt()
	}
}

// halfCloseGrace is how long a client is still served after closing its write side. The client may
// be waiting for the reply, which usually takes milliseconds.
const halfCloseGrace = time.Second

// untilDisconnect returns a context that is canceled when the client disconnects. The caller must
// call the returned function before replying.
func (l *lifecycle) untilDisconnect() (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	woken, unblocked := l.block()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case why := <-woken:
				if why == wakeDisconnected {
					clock.Sleep(ctx, halfCloseGrace)
					cancel()
				}
			}
		}
	}()
	return ctx, func() {
		cancel()
		<-done
		unblocked()
	}
}

// unblock wakes a blocked command and reports whether there was one.
func (l *lifecycle) unblock(why wakeup) bool {
	if !l.is(stateBlocked) {
		return false
	}
	select {
	case l.wake <- why:
	default:
	}
	l.interruptSleep()
	return true
}

// idleFor returns the number of ticks that the connection has been idle, or -1 if it is busy.
func (l *lifecycle) idleFor(tick int64) int64 {
	if l.is(stateBusy) {
		return -1
	}
	return tick - l.lastActive.Load()
}

// waitingFor returns how many ticks the connection has been waiting for the log or for leadership
// confirmation, or 0 if it is not waiting.
func (l *lifecycle) waitingFor(tick int64) int64 {
	since := l.waitStart.Load()
	if since == 0 {
		return 0
	}
	return tick - since
}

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
