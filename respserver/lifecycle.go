package respserver

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// The states of a connection, as bits.
const (
	stateBusy    = 1 << iota // a pipeline is being carried out
	stateClosing             // to be closed as soon as it is not busy
	stateBlocked             // busy with a command that may wait for ever, such as WAIT
	stateClosed
)

// lifecycle decides when a connection ends. Others end a connection only through it, so that
// commands under way are answered first. Except for ending, it is safe for concurrent use.
type lifecycle struct {
	sock      *clientconn.Socket
	born      int64 // the tick of the accept
	bits      atomic.Uint32
	since     atomic.Int64 // the tick at which it last became idle or busy, or sent something
	pipelines atomic.Int64 // that were begun
	waits     atomic.Int64 // the waitTick since which it waits for the log or a confirmation, or 0
	ctx       context.Context
	cancel    context.CancelFunc
	wake      chan wakeup // to a blocked command
	asleep    atomic.Bool // see sleep
	rousing   sync.Mutex  // held to change asleep, and to interrupt the sleep

	// ending says that no further command is carried out, and the connection closes. It belongs to
	// the connection's goroutine.
	ending bool
}

// wakeup is why a blocked command is woken.
type wakeup uint8

const (
	wakeTimeout wakeup = iota // CLIENT UNBLOCK … TIMEOUT: answer as if the time was up
	wakeError                 // CLIENT UNBLOCK … ERROR
	wakeClosing               // the connection is to be closed
	wakeGone                  // the client has closed it
	wakeNobody                // it was not woken: it has ended
)

// ends reports whether the connection ends too.
func (w wakeup) ends() bool { return w == wakeClosing || w == wakeGone }

func (l *lifecycle) init(ctx context.Context, sock *clientconn.Socket, tick int64) {
	l.sock, l.born = sock, tick
	l.since.Store(tick)
	l.ctx, l.cancel = context.WithCancel(ctx)
	l.wake = make(chan wakeup, 1)
}

func (l *lifecycle) is(state uint32) bool { return l.bits.Load()&state != 0 }

// begin marks the connection busy; false if it is to be closed instead.
func (l *lifecycle) begin(tick int64) bool {
	l.since.Store(tick)
	l.pipelines.Add(1)
	return l.bits.Or(stateBusy)&(stateClosing|stateClosed) == 0
}

// end marks it idle; false if it is to be closed now.
func (l *lifecycle) end(tick int64) bool {
	l.since.Store(tick)
	return l.bits.And(^uint32(stateBusy))&(stateClosing|stateClosed) == 0
}

// closeAfterReply closes the connection: at once if it is idle, otherwise when the commands under
// way were answered.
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

// wakeToClose has the connection's own goroutine close it, which can take its time. If it is busy
// that happens after the reply.
func (l *lifecycle) wakeToClose() {
	if l.bits.Or(stateClosing)&stateBusy == 0 {
		l.sock.Interrupt()
	}
}

// close closes the connection at once.
func (l *lifecycle) close() {
	if l.bits.Or(stateClosed)&stateClosed != 0 {
		return
	}
	l.cancel()
	l.sock.Close()
}

// block begins a wait that has no bound of its own. woken delivers when somebody ends the wait, or
// when the connection has ended. The caller calls unblocked when the wait is over.
//
// The connection is read meanwhile: a client that went away must not keep a command waiting for
// ever.
func (l *lifecycle) block() (woken <-chan wakeup, unblocked func()) {
	l.beginBlocked()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if ended := l.sock.ReadAhead(); ended {
			l.unblock(wakeGone)
		}
	}()
	return l.wake, func() {
		l.sock.Interrupt()
		<-done
		l.sock.Resume()
		l.bits.And(^uint32(stateBlocked))
	}
}

// beginBlocked marks the connection blocked.
func (l *lifecycle) beginBlocked() {
	select {
	case <-l.wake: // left from a wait that ended by itself
	default:
	}
	if l.bits.Or(stateBlocked)&stateClosing != 0 {
		l.unblock(wakeClosing)
	}
}

// sleep is block without another goroutine: the caller itself reads ahead. It returns when rouse or
// unblock is called, after the timeout if that is not 0, or when the connection has ended. It may
// also return without a reason. over reports whether rouse was called before for a reason.
func (l *lifecycle) sleep(timeout time.Duration, over func() bool) (woken <-chan wakeup, unblocked func()) {
	if timeout > 0 {
		l.sock.ReadUntil(clock.In(timeout))
	}
	l.setAsleep(true)
	l.beginBlocked()
	if !over() && len(l.wake) == 0 && l.sock.ReadAhead() {
		l.unblock(wakeGone)
	}
	l.setAsleep(false)
	l.sock.Resume()
	return l.wake, func() { l.bits.And(^uint32(stateBlocked)) }
}

func (l *lifecycle) setAsleep(on bool) {
	l.rousing.Lock()
	defer l.rousing.Unlock()
	l.asleep.Store(on)
}

// rouse ends sleep.
func (l *lifecycle) rouse() {
	l.rousing.Lock()
	defer l.rousing.Unlock()
	if l.asleep.Load() {
		l.sock.Interrupt()
	}
}

// goneAfter is how long a client that has ended its side of the connection is still served. It may
// have sent everything and read the reply, which usually takes milliseconds.
const goneAfter = time.Second

// untilGone returns a context that ends when the client has disconnected. Call stop before the
// reply.
func (l *lifecycle) untilGone() (ctx context.Context, stop func()) {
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
				if why == wakeGone {
					clock.Pause(ctx, goneAfter)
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
	l.rouse()
	return true
}

// idleFor is for how many ticks the connection has been idle, or -1 if it is not.
func (l *lifecycle) idleFor(tick int64) int64 {
	if l.is(stateBusy) {
		return -1
	}
	return tick - l.since.Load()
}

// waitsFor is for how many ticks it has been waiting for the log or a confirmation, 0 if it does
// not wait.
func (l *lifecycle) waitsFor(tick int64) int64 {
	since := l.waits.Load()
	if since == 0 {
		return 0
	}
	return tick - since
}
