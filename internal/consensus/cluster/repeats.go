package cluster

import (
	"maps"
	"sync"
	"time"
)

// repeats lets a repeated line into the log at growing intervals. Its zero value is ready, and safe
// for concurrent use.
type repeats struct {
	mu   sync.Mutex
	last map[string]repeated // by key; only those of the last while
}

// repeated is a line that was logged.
type repeated struct {
	seen, logged time.Duration // clock.Mono
	pause        time.Duration // until it may be logged again
	left         int           // how often it was left out since
}

const (
	repeatPause    = 5 * time.Second
	repeatPauseMax = 10 * time.Minute
	repeatGap      = 30 * time.Second // raft tries some things every ten seconds only
	maxRepeats     = 100              // lines that are remembered, except for a shared one
)

// stale reports whether a line has not come for so long that the next one is new.
func (r repeated) stale(now time.Duration) bool { return now-r.seen > repeatGap }

// admits reports whether the line with this key may be logged again, and how often it was left out
// since the last time. Until it has stopped for a while it comes back after least, or later.
func (r *repeats) admits(key string, least, now time.Duration) (left int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.last[key]; !known {
		maps.DeleteFunc(r.last, func(_ string, old repeated) bool { return old.stale(now) })
		if len(r.last) >= maxRepeats {
			key = "" // strangers can cause any number of keys: those beyond the limit share one
		}
	}
	last, known := r.last[key]
	ok = true
	switch {
	case !known || last.stale(now):
		left = last.left
		last = repeated{logged: now, pause: repeatPause}
	case now-last.logged < max(last.pause, least):
		ok = false
		last.left++
	default:
		left = last.left
		last.logged, last.pause, last.left = now, min(2*last.pause, repeatPauseMax), 0
	}
	last.seen = now
	if r.last == nil {
		r.last = map[string]repeated{}
	}
	r.last[key] = last
	return left, ok
}
