package clock

import (
	"context"
	"sync"
	"time"
)

// Pausable is a monotonic clock that can be paused, for timeouts that must not count expected
// delays. It is safe for concurrent use, and the zero value is a running clock. Timers created from
// a nil *Pausable use real time.
type Pausable struct {
	mu     sync.Mutex
	holds  int           // number of Pause calls without a matching Resume
	since  time.Duration // Mono at the start of the current pause
	paused time.Duration // total length of earlier pauses
}

// Pause stops the clock until every call to Pause has been matched by a Resume.
func (p *Pausable) Pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.holds++; p.holds == 1 {
		p.since = Mono()
	}
}

// MinPause is the shortest pause that delays the clock. Shorter pauses are ignored once they end,
// so that frequent ones do not slow the clock down.
const MinPause = 5 * time.Millisecond

// Resume undoes one call to Pause.
func (p *Pausable) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holds--
	if length := Mono() - p.since; p.holds == 0 && length >= MinPause {
		p.paused += length
	}
}

// Now returns Mono() minus the total time the clock has spent paused.
func (p *Pausable) Now() time.Duration {
	if p == nil {
		return Mono()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.holds > 0 {
		return p.since - p.paused
	}
	return Mono() - p.paused
}

// minRecheck prevents a timer from spinning if the clock is paused just before the timer's
// deadline.
const minRecheck = 10 * time.Millisecond

// Timer is a timer on a Pausable clock. It is safe for concurrent use.
type Timer struct {
	clock *Pausable
	fn    func()

	mu       sync.Mutex
	timer    *time.Timer
	deadline time.Duration // relative to clock.Now
	armed    bool
}

// AfterFunc calls fn in its own goroutine once the clock has advanced by d.
func (p *Pausable) AfterFunc(d time.Duration, fn func()) *Timer {
	t := &Timer{clock: p, fn: fn, deadline: p.Now() + d, armed: true}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(d, t.check)
	return t
}

// check fires the timer if its deadline has passed, and otherwise rearms it for the remaining time.
func (t *Timer) check() {
	t.mu.Lock()
	left := t.deadline - t.clock.Now()
	fire := t.armed && left <= 0
	if fire {
		t.armed = false
	} else if t.armed {
		t.timer.Reset(max(left, minRecheck))
	}
	t.mu.Unlock()
	if fire {
		t.fn()
	}
}

// Reset makes the timer fire once the clock has advanced by d, even if it has fired before.
func (t *Timer) Reset(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deadline, t.armed = t.clock.Now()+d, true
	t.timer.Reset(d)
}

// Stop prevents the timer from firing. It does not wait for a callback that is already running.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.armed = false
	t.timer.Stop()
}

// WithTimeout is like context.WithTimeout but uses this clock. The timeout is not reflected in the
// context's Deadline, because a pause would change it.
func (p *Pausable) WithTimeout(
	parent context.Context, d time.Duration,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	t := p.AfterFunc(d, func() { cancel(context.DeadlineExceeded) })
	return timeoutContext{ctx}, func() {
		t.Stop()
		cancel(nil)
	}
}

// timeoutContext reports a timeout as context.DeadlineExceeded instead of context.Canceled.
type timeoutContext struct{ context.Context }

func (c timeoutContext) Err() error {
	if context.Cause(c.Context) == context.DeadlineExceeded { //nolint:errorlint // never wrapped
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}
