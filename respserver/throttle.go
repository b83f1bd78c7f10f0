package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// A script that was recently aborted is rejected with resp.ErrScriptThrottled. It is retried on the
// connection's goroutine, so the delay neither holds up a queue nor counts toward a timeout.

// The pause between retries starts at minThrottlePause and doubles up to maxThrottlePause.
const (
	minThrottlePause = 10 * time.Millisecond
	maxThrottlePause = 250 * time.Millisecond
)

var errThrottledReply = resp.Err(resp.ErrScriptThrottled)

// throttled reports whether s was rejected because of a throttled script, either in s itself or in
// a later step of the same batch.
func (s *step) throttled() bool {
	return s.rejected && isError(s.reply, resp.ErrScriptThrottled)
}

// skipThrottled reports whether read step s must not run now, and rejects it if necessary.
func (s *step) skipThrottled() bool {
	if s.tx == nil && !s.call.RunsScript() { // avoids building a request for every read
		return false
	}
	r := s.request()
	skip, reject := r.ThrottleRead(s.reply)
	if reject {
		s.reply, s.rejected = errThrottledReply, true
	}
	return skip
}

// retryThrottled retries steps[from] until it is no longer throttled. It returns false if the
// connection starts closing first, in which case the step keeps its error.
func (c *client) retryThrottled(from int, attempt func()) bool {
	s := &c.seg.steps[from]
	for pause := minThrottlePause; s.throttled(); pause = min(2*pause, maxThrottlePause) {
		if c.replies.flush() != nil || !c.backOff(pause) {
			c.lc.closing = true
			return false
		}
		s.reply, s.rejected = resp.None, false
		attempt()
	}
	return true
}

// backOff waits for d, and then for any CLIENT PAUSE that has started in the meantime. It returns
// false if the connection is closing.
func (c *client) backOff(d time.Duration) bool {
	woken, unblocked := c.lc.block()
	defer unblocked()
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case why := <-woken:
		if why.closes() {
			return false
		}
	case <-c.lc.ctx.Done():
		return false
	}
	return c.outlastPause(c.seg.logSteps > 0, woken)
}
