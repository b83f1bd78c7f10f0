package respserver

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/store"
)

// Paused reports whether CLIENT PAUSE is holding back writes or, if writes is false, reads.
func (s *Server) Paused(writes bool) bool { return s.pause.Current().Blocks(writes) }

// mayWrite reports whether CLIENT PAUSE WRITE applies to a command or, for EXEC, to any queued one.
func (c *client) mayWrite(e *entry, args [][]byte) bool {
	stored := sync.OnceValue(c.storedScripts)
	if e.isExec && c.tx != nil {
		return slices.ContainsFunc(c.tx.queue, func(q call) bool { return q.Spec.MayWrite(q.Args, stored) })
	}
	return e.spec.MayWrite(args, stored)
}

// storedScripts returns the cluster's scripts and functions, or nil if the node cannot serve reads.
func (c *client) storedScripts() (stored *store.Scripts) {
	if c.state.awaitReadBarrier() {
		c.srv.cfg.Data.View(0, func(r *store.Reader) { stored = r.Scripts() })
	}
	return stored
}

// outlastPause blocks while CLIENT PAUSE applies. It returns false if the connection is closing.
func (c *client) outlastPause(writes bool, woken <-chan wakeup) bool {
	for at := c.Gate().Current(); at.Blocks(writes); at = c.Gate().Current() {
		t := time.NewTimer(at.Until - now())
		select {
		case <-t.C:
		case <-at.Changed:
		case why := <-woken: // CLIENT UNBLOCK does not lift a pause
			if why.closes() {
				return false
			}
		case <-c.lc.ctx.Done():
			return false
		}
		t.Stop()
	}
	return true
}

// awaitPause blocks while command e is paused by CLIENT PAUSE. It returns false if the command was
// rejected or the connection is closing.
func (c *client) awaitPause(e *entry, args [][]byte, muted bool) bool {
	at := c.srv.pause.Current()
	if !at.Blocks(true) {
		return true
	}
	if !c.runSegmentBefore(e, muted) { // an earlier command may load the script that e runs
		return false
	}
	writes := c.mayWrite(e, args)
	if !at.Blocks(writes) {
		return true
	}
	if c.replies.flush() != nil { // do not delay earlier replies
		return false
	}
	c.replies.mu.Unlock() // allow push messages while blocked
	defer c.replies.mu.Lock()
	woken, unblocked := c.lc.block()
	defer unblocked()
	over := c.outlastPause(writes, woken)
	c.lc.closing = c.lc.closing || !over
	return over
}
