package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// A script that was aborted recently is refused with resp.ErrScriptThrottled by the node that would
// run it. The client's connection then retries it, so the wait occupies no queue and no timeout.

// The pause between two attempts doubles from minThrottlePause to maxThrottlePause.
const (
	minThrottlePause = 10 * time.Millisecond
	maxThrottlePause = 250 * time.Millisecond
)

var errThrottledReply = resp.Err(resp.ErrScriptThrottled)

// throttled reports whether the step was refused because it, or a later step of its batch, runs a
// throttled script.
func (s *step) throttled() bool {
	return s.void && s.reply.IsError() && resp.Error(s.reply.Bytes()) == resp.ErrScriptThrottled
}

// refuseThrottled reports whether the read s must not run now, and sets its reply if so. A script
// that was aborted and is about to be repeated because it met due keys keeps its error.
func (g *segment) refuseThrottled(s *step) bool {
	if g.srv.cfg.Throttled == nil || s.tx == nil && !s.call.RunsScript() {
		return false
	}
	if r := s.request(); !r.Any(g.srv.cfg.Throttled) {
		return false
	}
	if !s.reply.IsError() {
		s.reply, s.void = errThrottledReply, true
	}
	return true
}

// retryThrottled calls attempt until steps[from] is no longer throttled. It returns false if the
// connection is ending first; the step then keeps its refusal.
func (c *client) retryThrottled(from int, attempt func()) bool {
	s := &c.seg.steps[from]
	for pause := minThrottlePause; s.throttled(); pause = min(2*pause, maxThrottlePause) {
		if c.replies.flush() != nil || !c.backOff(pause) {
			c.life.ending = true
			return false
		}
		s.reply, s.void = resp.None, false
		attempt()
	}
	return true
}

// backOff waits for d, and then for the end of a CLIENT PAUSE that has begun meanwhile.
// It returns false if the connection is ending.
func (c *client) backOff(d time.Duration) bool {
	woken, unblocked := c.life.block()
	defer unblocked()
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case why := <-woken:
		if why.ends() {
			return false
		}
	case <-c.life.ctx.Done():
		return false
	}
	return c.srv.pausing.wait(c.seg.log > 0, woken, c.life.ctx.Done())
}
