package respserver

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Waits are the calls of this node's clients that may wait for elements, such as BLPOP. The log
// decides how a call ends, and the state machine of this node reports it here. It is safe for
// concurrent use.
type Waits struct {
	cfg WaitsConfig

	mu struct {
		sync.Mutex
		last uint64 // Seq of the last call
		open map[store.WaitID]*wait
	}
}

// WaitsConfig is what Waits are built of. Both functions are required.
type WaitsConfig struct {
	// Process is the random number of this process. It is never 0.
	Process func() uint64
	// End has the log end a call that waits. The call may have ended before. After an error it may
	// wait still.
	End func(ctx context.Context, id store.WaitID) error
	// Timeouts is the clock that limits the attempts to end a call; nil for real time.
	Timeouts *clock.Pausable
}

// NewWaits returns an empty list.
func NewWaits(cfg WaitsConfig) *Waits {
	w := &Waits{cfg: cfg}
	w.mu.open = map[store.WaitID]*wait{}
	return w
}

// wait is one call.
type wait struct {
	id    store.WaitID
	ended chan ending // has room for the only one
	rouse func()      // called when there is an ending
	waits bool        // it is known to wait; guarded by the lock of Waits
	stop  func()      // ends the attempts to end the call; nil if there are none
}

// ending is how a call that waited has ended: Replied, Refused if it has taken nothing and never
// will, or InDoubt.
type ending struct {
	outcome command.Outcome
	reply   resp.Value
}

// begin registers a call that may wait.
func (w *Waits) begin(rouse func()) *wait {
	process := w.cfg.Process()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.last++
	x := &wait{id: store.WaitID{Process: process, Seq: w.mu.last}, ended: make(chan ending, 1), rouse: rouse}
	w.mu.open[x.id] = x
	return x
}

// forget ends the interest in a call.
func (w *Waits) forget(x *wait) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.mu.open, x.id)
}

// Ended reports how a call has ended, of whichever node. It is for the state machine.
func (w *Waits) Ended(id store.WaitID, o command.Outcome, reply resp.Value) {
	w.mu.Lock()
	x := w.mu.open[id]
	delete(w.mu.open, id)
	w.mu.Unlock()
	if x != nil {
		x.end(ending{o, reply})
	}
}

// Lost ends all calls in doubt: this node has missed a part of the log.
func (w *Waits) Lost() { w.lose(func(*wait) bool { return true }) }

// Deposed ends the calls that wait in doubt: this node is no longer the master. Those that are on
// their way may still reach the next one.
func (w *Waits) Deposed() { w.lose(func(x *wait) bool { return x.waits }) }

func (w *Waits) lose(which func(x *wait) bool) {
	var lost []*wait
	w.mu.Lock()
	for id, x := range w.mu.open {
		if which(x) {
			lost = append(lost, x)
			delete(w.mu.open, id)
		}
	}
	w.mu.Unlock()
	for _, x := range lost {
		x.end(ending{outcome: command.InDoubt})
	}
}

// Has reports whether a client of this node is there that waits for the end of a call.
func (w *Waits) Has(id store.WaitID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.open[id] != nil
}

// enter notes that a call waits.
func (w *Waits) enter(x *wait) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x.waits = true
}

// end is called once, when x is not open any more.
func (x *wait) end(e ending) {
	x.ended <- e
	x.rouse()
	if x.stop != nil {
		x.stop()
	}
}

// leave has the log end a call. It tries again until that succeeds, or until the call has ended.
func (w *Waits) leave(x *wait) {
	ctx, cancel := w.cfg.Timeouts.WithTimeout(context.Background(), leaveBound)
	defer cancel()
	w.mu.Lock()
	if w.mu.open[x.id] != nil {
		x.stop = cancel
	}
	w.mu.Unlock()
	for ctx.Err() == nil && w.cfg.End(ctx, x.id) != nil {
		clock.Pause(ctx, leavePause)
	}
}

const (
	// leaveBound is how long a call may take to end that was told to.
	leaveBound = 2 * time.Second
	leavePause = 20 * time.Millisecond // between two attempts
)

// runWaiting carries out a command that may wait. What the client sends behind it waits too.
func (c *client) runWaiting(s *step) {
	if !c.settleBefore(s.call.entry, s.muted) {
		return
	}
	if c.srv.cfg.Waits != nil {
		s.wait = c.srv.cfg.Waits.begin(c.life.rouse)
	}
	c.seg.add(s)
	c.settle()
}

// await waits until the call of a step has ended, if the log has not answered it.
func (c *client) await(s *step) {
	x := s.wait
	defer c.srv.cfg.Waits.forget(x)
	switch {
	case c.seg.lost: // it may wait nevertheless
		c.srv.endWait(x)
		return
	case s.reply.Kind() != resp.KindNone:
		return
	}
	c.srv.cfg.Waits.enter(x)
	began := now()
	if c.replies.flush() != nil { // what was answered before need not wait
		c.srv.endWait(x)
		return
	}
	e, why := c.sleep(x, s.call.Spec.Do.Wait(s.call.Args).Timeout)
	c.seg.timing.began += now() - began
	switch {
	case e.outcome == command.Replied:
		s.reply = e.reply
	case e.outcome == command.Refused && why == wakeTimeout:
		s.reply = resp.NullArray
	case e.outcome == command.Refused && why == wakeError:
		s.reply = errUnblockedReply
	default: // the client is gone, or must ask the new master
		c.life.ending = true
	}
	if e.outcome == command.InDoubt && !c.state.role.Master { // the next master ends the calls of the last one
		c.srv.endWait(x)
	}
	c.life.ending = c.life.ending || why.ends()
}

var errUnblockedReply = resp.Err(resp.ErrUnblocked)

// sleep waits until a call has ended, for no longer than timeout, 0 for ever. why says what has
// ended it early, if that is the outcome. The goroutine of the connection sleeps in a read: so a
// client that waits costs nothing. Messages are sent meanwhile.
func (c *client) sleep(x *wait, timeout time.Duration) (e ending, why wakeup) {
	c.replies.turn.Unlock()
	defer c.replies.turn.Lock()
	until := now() + timeout
	woken, unblocked := c.life.sleep(timeout, func() bool {
		if role := c.srv.cfg.Roles.Role(); !role.serves() {
			c.life.unblock(wakeClosing) // when the master changed this client did not wait yet: see stays
		}
		return len(x.ended) > 0
	})
	defer unblocked()
	var expired <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(until - now())
		defer t.Stop()
		expired = t.C
	}
	select {
	case e = <-x.ended:
		return e, wakeNobody
	case why = <-woken:
	case <-expired:
		why = wakeTimeout
	case <-c.life.ctx.Done():
		why = wakeGone
	}
	c.srv.endWait(x)
	bound, cancel := c.srv.cfg.Timeouts.WithTimeout(context.Background(), leaveBound)
	defer cancel()
	select {
	case e = <-x.ended: // an element may have come first
	case <-bound.Done():
		e.outcome = command.InDoubt
	}
	return e, why
}

// endWait has the log end a call. It does not wait for that.
func (s *Server) endWait(x *wait) {
	s.tasks.conns.Go(func() { s.cfg.Waits.leave(x) })
}
