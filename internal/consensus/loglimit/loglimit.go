// Package loglimit rate-limits repeated log messages, including those of hashicorp/raft.
package loglimit

import (
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Logger logs repeated messages at increasing intervals. It is safe for concurrent use.
type Logger struct {
	log     *slog.Logger
	limiter repeats
}

// New returns a Logger that writes to log.
func New(log *slog.Logger) *Logger { return &Logger{log: log} }

// Log logs a message unless one with the same key was logged recently. The next message that is
// logged reports how many were suppressed.
func (l *Logger) Log(key string, level slog.Level, msg string, args ...any) {
	l.write(key, 0, level, msg, args)
}

// LogAttempt is like Log for failed connection attempts, but always uses the longest interval. The
// message still recurs, because the cause may have changed.
func (l *Logger) LogAttempt(key string, level slog.Level, msg string, args ...any) {
	l.write(key, repeatPauseMax, level, msg, args)
}

func (l *Logger) write(key string, least time.Duration, level slog.Level, msg string, args []any) {
	left, ok := l.limiter.admits(key, least, clock.Mono())
	if !ok {
		return
	}
	if left > 0 {
		args = append(args, "times_before", left)
	}
	if level >= slog.LevelWarn {
		l.log.Warn(msg, args...)
		return
	}
	l.log.Info(msg, args...)
}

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
