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

// limiter decides which repeated messages are logged. The zero value is ready to use and safe for
// concurrent use.
type repeats struct {
	mu   sync.Mutex
	last map[string]repeated // by key; stale entries are pruned
}

// entry is the history of one message key.
type repeated struct {
	seen, logged time.Duration // clock.Mono
	pause        time.Duration // minimum time until it is logged again
	left         int           // occurrences since it was last logged
}

const (
	repeatPause    = 5 * time.Second
	repeatPauseMax = 10 * time.Minute
	repeatGap      = 30 * time.Second // Raft retries some operations only every 10 s
	maxRepeats     = 100              // excluding the shared overflow key
)

// stale reports whether the message has been absent long enough to count as new.
func (r repeated) stale(now time.Duration) bool { return now-r.seen > repeatGap }

// allow reports whether the message with the given key may be logged, and how many occurrences were
// suppressed since it last was. While the message keeps recurring, it is logged at most once per
// atLeast.
func (r *repeats) admits(key string, least, now time.Duration) (left int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.last[key]; !known {
		maps.DeleteFunc(r.last, func(_ string, old repeated) bool { return old.stale(now) })
		if len(r.last) >= maxRepeats {
			key = "" // remote hosts can generate unlimited keys, so the overflow shares one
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
