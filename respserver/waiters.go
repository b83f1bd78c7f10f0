package respserver

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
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
		s.read = &blocking.Read{Wait: wait}
	// The element reaches the client through this node's log, so it would be lost if the log is
	// stuck.
	case c.state.role.Forward && !c.state.awaitReadBarrier():
		c.reject(s.call.entry, resp.ErrNoMaster, s.muted)
		return true
	default:
		s.waiter = c.srv.cfg.Waiters.Register(c.lc.interruptSleep)
	}
	c.seg.add(s)
	c.runSegment()
	return true
}

// await waits for a blocking step to complete, unless the log has already answered it.
func (c *client) await(s *step) {
	x := s.waiter
	defer c.srv.cfg.Waiters.Unregister(x)
	switch {
	case c.seg.inDoubt: // the command may still have been committed and may now be blocked
		c.srv.cancelWaiter(x)
		return
	case s.reply.Kind() != resp.KindNone:
		return
	}
	c.srv.cfg.Waiters.MarkBlocked(x)
	started := now()
	if c.replies.flush() != nil { // do not delay earlier replies
		c.srv.cancelWaiter(x)
		return
	}
	e, why := c.sleep(x, s.call.Spec.Do.Wait(s.call.Args).Timeout)
	c.lc.endBlocked()
	c.seg.timing.started += now() - started
	switch {
	case e.Outcome == command.Replied:
		s.reply = e.Reply
	case e.Outcome == command.Rejected && why == wakeTimeout:
		s.reply = resp.NullArray
	case e.Outcome == command.Rejected && why == wakeError:
		s.reply = errUnblockedReply
	default: // the client has disconnected or must retry on the new master
		c.lc.closing = true
	}
	// If this node was the master, the next master cancels the waiter instead.
	if e.Outcome == command.InDoubt && !c.state.role.Master {
		c.srv.cancelWaiter(x)
	}
	c.lc.closing = c.lc.closing || why.closes()
}

var errUnblockedReply = resp.Err(resp.ErrUnblocked)

// sleep waits until x completes or a nonzero timeout expires. If the wait is interrupted, it also
// returns the reason. The connection's goroutine waits inside a socket read, so a blocked client
// needs no extra goroutine. Push messages are still delivered. The caller must call endBlocked.
func (c *client) sleep(x *blocking.Waiter, timeout time.Duration) (e blocking.Result, why wakeup) {
	c.replies.mu.Unlock()
	defer c.replies.mu.Lock()
	until, isRead := now()+timeout, x.ID == store.WaitID{}
	c.lc.sleep(timeout, func() bool {
		// If the role changed before the client blocked, CloseWaiting or the drain may have spared
		// it.
		if c.state.role.ActsAsMaster() && c.srv.cfg.Roles.Role().Isolated || c.cluster && !isRead && c.missedDemotion() {
			c.lc.unblock(wakeClosing)
		}
		return len(x.Result) > 0
	})
	var expired <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(until - now())
		defer t.Stop()
		expired = t.C
	}
	select {
	case e = <-x.Result:
		return e, wakeNone
	case why = <-c.lc.wake:
	case <-expired:
		why = wakeTimeout
	case <-c.lc.ctx.Done():
		why = wakeDisconnected
	}
	if isRead {
		return e, why
	}
	c.srv.cancelWaiter(x)
	ctx, cancel := c.srv.cfg.Timeouts.WithTimeout(context.Background(), blocking.CancelTimeout)
	defer cancel()
	select {
	case e = <-x.Result: // an element may have arrived first
	case <-ctx.Done():
		e.Outcome = command.InDoubt
	}
	return e, why
}

func (s *Server) cancelWaiter(x *blocking.Waiter) {
	s.tasks.conns.Go(func() { s.cfg.Waiters.Cancel(x) })
}

// runBlockedRead executes a segment that consists of one blocking read.
func (c *client) runBlockedRead(s *step) {
	release, admitted := c.srv.cfg.Waiters.Admit(&s.call.Call, s.read)
	defer release()
	if admitted {
		c.repeatRead(s)
	} else if c.beginReads() {
		if c.readNextChunk(); s.reply.Kind() == resp.KindNullArray {
			s.reply = resp.Err(resp.ErrTooManyBlocked)
		}
	}
	c.encode(0, 1)
}

// repeatRead executes a blocking read until it finds data or stops waiting. From its first sleep
// on, the client counts as blocked, even while the read is being repeated.
func (c *client) repeatRead(s *step) {
	defer c.lc.endBlocked()
	until, why := now()+s.read.Wait.Timeout, wakeNone
	// If a key changes just before a timeout or CLIENT UNBLOCK, the read gets one more attempt.
	for changed := true; changed && !why.closes(); {
		// Watch first, so that a change between the read and the sleep is not missed.
		x := c.srv.cfg.Waiters.Watch(s.read, c.lc.interruptSleep)
		if c.beginReads() {
			c.readNextChunk()
		}
		if changed = false; s.reply.Kind() == resp.KindNullArray && why == wakeNone {
			why = c.awaitChange(s.read, x, until)
			changed = why == wakeNone || len(x.Result) > 0
		}
		c.srv.cfg.Waiters.Unwatch(s.read, x)
	}
	switch {
	case why.closes():
		s.reply, c.lc.closing = resp.None, true
	case why == wakeError && s.reply.Kind() == resp.KindNullArray:
		s.reply = errUnblockedReply
	}
}

// awaitChange waits until a key of a blocked read changes, in which case it returns wakeNone. until
// is ignored if the read has no timeout.
func (c *client) awaitChange(r *blocking.Read, x *blocking.Waiter, until time.Duration) (why wakeup) {
	started, timeout := now(), time.Duration(0)
	if r.Wait.Timeout > 0 {
		if timeout = until - started; timeout <= 0 {
			return wakeTimeout
		}
	}
	if c.replies.flush() != nil { // do not delay earlier replies
		return wakeDisconnected
	}
	_, why = c.sleep(x, timeout)
	c.seg.timing.started += now() - started
	return why
}
