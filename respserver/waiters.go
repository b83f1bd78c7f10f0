package respserver

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Waiters tracks blocking commands, such as BLPOP, sent by this node's clients. The log determines
// how each write completes, and the local state machine reports the result to Waiters. For blocking
// reads to be woken, Waiters must also be one of the state machine's watchers. It is safe for
// concurrent use.
type Waiters struct {
	cfg       WaitersConfig
	reading   atomic.Bool  // mu.reads is not empty
	readBytes atomic.Int64 // estimated memory of the blocked reads that exceed store.WaiterAllowance

	mu struct {
		sync.Mutex
		last uint64 // most recently assigned Seq
		open map[store.WaitID]*waiter
		// reads holds the blocked reads, which have no ID.
		reads map[databaseKey]waiterSet
	}
}

// WaitersConfig configures Waiters. Both functions are required.
type WaitersConfig struct {
	// Process returns the random, nonzero ID of this process.
	Process func() uint64
	// End cancels a waiter through the log. The waiter may already have completed. If End fails,
	// the waiter may still be blocked.
	End func(ctx context.Context, id store.WaitID) error
	// Timeouts is the clock for the cancellation timeout. Nil means real time.
	Timeouts *clock.Pausable
}

// NewWaiters returns an empty set of waiters.
func NewWaiters(cfg WaitersConfig) *Waiters {
	w := &Waiters{cfg: cfg}
	w.mu.open = map[store.WaitID]*waiter{}
	return w
}

type waiter struct {
	id      store.WaitID
	read    *blockedRead    // set instead of id for a read
	result  chan waitResult // buffered; receives exactly one result
	wake    func()          // called after the result is sent
	blocked bool            // known to be blocked; guarded by Waiters.mu
	stop    func()          // stops the cancellation attempts; nil if none is in progress
}

// waitResult is the result of a blocking command. The outcome is Replied, InDoubt or Rejected.
// Rejected means that the command has not consumed an element and never will.
type waitResult struct {
	outcome command.Outcome
	reply   resp.Value
}

func (w *Waiters) register(wake func()) *waiter {
	process := w.cfg.Process()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.last++
	x := &waiter{id: store.WaitID{Process: process, Seq: w.mu.last}, result: make(chan waitResult, 1), wake: wake}
	w.mu.open[x.id] = x
	return x
}

func (w *Waiters) unregister(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.mu.open, x.id)
}

// Ended is called by the state machine when a waiter completes, regardless of which node owns it.
func (w *Waiters) Ended(id store.WaitID, o command.Outcome, reply resp.Value) {
	w.mu.Lock()
	x := w.mu.open[id]
	delete(w.mu.open, id)
	w.mu.Unlock()
	if x != nil {
		x.complete(waitResult{o, reply})
	}
}

// Lost marks all waiters as in doubt and wakes all blocked reads. It is called when the node has
// skipped part of the log.
func (w *Waiters) Lost() {
	w.failInDoubt(func(*waiter) bool { return true })
	w.Changed(0, []store.Event{{Class: store.ClassFlushed}})
}

// Deposed marks the blocked waiters as in doubt. It is called when the node stops being master.
// Waiters that are still being submitted may reach the next master.
func (w *Waiters) Deposed() { w.failInDoubt(func(x *waiter) bool { return x.blocked }) }

func (w *Waiters) failInDoubt(which func(x *waiter) bool) {
	var lost []*waiter
	w.mu.Lock()
	for id, x := range w.mu.open {
		if which(x) {
			lost = append(lost, x)
			delete(w.mu.open, id)
		}
	}
	w.mu.Unlock()
	for _, x := range lost {
		x.complete(waitResult{outcome: command.InDoubt})
	}
}

// Has reports whether the given waiter belongs to a local client and has not completed yet.
func (w *Waiters) Has(id store.WaitID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.open[id] != nil
}

func (w *Waiters) markBlocked(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x.blocked = true
}

// complete delivers the result. It must be called once, after x has been unregistered.
func (x *waiter) complete(e waitResult) {
	x.result <- e
	x.wake()
	if x.stop != nil {
		x.stop()
	}
}

// cancel cancels a waiter through the log, retrying until it succeeds, the waiter completes or
// cancelTimeout expires.
func (w *Waiters) cancel(x *waiter) {
	ctx, cancel := w.cfg.Timeouts.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	w.mu.Lock()
	if w.mu.open[x.id] != nil {
		x.stop = cancel
	}
	w.mu.Unlock()
	for ctx.Err() == nil && w.cfg.End(ctx, x.id) != nil {
		clock.Sleep(ctx, cancelRetryInterval)
	}
}

const (
	cancelTimeout       = 2 * time.Second
	cancelRetryInterval = 20 * time.Millisecond
)

// runIfBlocking executes s and returns true if it may block. The client's later commands then wait
// for it.
func (c *client) runIfBlocking(s *step) bool {
	if s.call.Spec.Do.Wait == nil {
		return false
	}
	wait, blocks := s.call.Wait()
	if !blocks || !c.runSegmentBefore(s.call.entry, s.muted) {
		return blocks
	}
	switch {
	case c.srv.cfg.Waiters == nil:
	case s.kind == stepRead:
		s.read = &blockedRead{wait: wait}
	default:
		s.waiter = c.srv.cfg.Waiters.register(c.lc.interruptSleep)
	}
	c.seg.add(s)
	c.runSegment()
	return true
}

// await waits for a blocking step to complete, unless the log has already answered it.
func (c *client) await(s *step) {
	x := s.waiter
	defer c.srv.cfg.Waiters.unregister(x)
	switch {
	case c.seg.inDoubt: // the command may still have been committed and may now be blocked
		c.srv.cancelWaiter(x)
		return
	case s.reply.Kind() != resp.KindNone:
		return
	}
	c.srv.cfg.Waiters.markBlocked(x)
	started := now()
	if c.replies.flush() != nil { // do not delay earlier replies
		c.srv.cancelWaiter(x)
		return
	}
	e, why := c.sleep(x, s.call.Spec.Do.Wait(s.call.Args).Timeout)
	c.lc.endBlocked()
	c.seg.timing.started += now() - started
	switch {
	case e.outcome == command.Replied:
		s.reply = e.reply
	case e.outcome == command.Rejected && why == wakeTimeout:
		s.reply = resp.NullArray
	case e.outcome == command.Rejected && why == wakeError:
		s.reply = errUnblockedReply
	default: // the client has disconnected or must retry on the new master
		c.lc.closing = true
	}
	// If this node was the master, the next master cancels the waiter instead.
	if e.outcome == command.InDoubt && !c.state.role.Master {
		c.srv.cancelWaiter(x)
	}
	c.lc.closing = c.lc.closing || why.closes()
}

var errUnblockedReply = resp.Err(resp.ErrUnblocked)

// sleep waits until x completes or a nonzero timeout expires. If the wait is interrupted, it also
// returns the reason. The connection's goroutine waits inside a socket read, so a blocked client
// needs no extra goroutine. Push messages are still delivered. The caller must call endBlocked.
func (c *client) sleep(x *waiter, timeout time.Duration) (e waitResult, why wakeup) {
	c.replies.mu.Unlock()
	defer c.replies.mu.Lock()
	until := now() + timeout
	c.lc.sleep(timeout, func() bool {
		if role := c.srv.cfg.Roles.Role(); x.read == nil && !role.actsAsMaster() {
			// The role changed before the client blocked, so CloseClients may have spared it.
			c.lc.unblock(wakeClosing)
		}
		return len(x.result) > 0
	})
	var expired <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(until - now())
		defer t.Stop()
		expired = t.C
	}
	select {
	case e = <-x.result:
		return e, wakeNone
	case why = <-c.lc.wake:
	case <-expired:
		why = wakeTimeout
	case <-c.lc.ctx.Done():
		why = wakeDisconnected
	}
	if x.read != nil {
		return e, why
	}
	c.srv.cancelWaiter(x)
	ctx, cancel := c.srv.cfg.Timeouts.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	select {
	case e = <-x.result: // an element may have arrived first
	case <-ctx.Done():
		e.outcome = command.InDoubt
	}
	return e, why
}

func (s *Server) cancelWaiter(x *waiter) {
	s.tasks.conns.Go(func() { s.cfg.Waiters.cancel(x) })
}
