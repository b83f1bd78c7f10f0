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
	limiter limiter
}

// New returns a Logger that writes to log.
func New(log *slog.Logger) *Logger { return &Logger{log: log} }

// Log logs a message unless one with the same key was logged recently. The next message that is
// logged reports how many were suppressed.
func (l *Logger) Log(key string, level slog.Level, msg string, args ...any) {
	l.write(key, 0, level, msg, args)
}

// LogAttempt is like Log, but always uses the longest interval. It is meant for failed connection
// attempts, which are never silenced completely because their cause may change.
func (l *Logger) LogAttempt(key string, level slog.Level, msg string, args ...any) {
	l.write(key, maxInterval, level, msg, args)
}

func (l *Logger) write(key string, atLeast time.Duration, level slog.Level, msg string, args []any) {
	suppressed, ok := l.limiter.allow(key, atLeast, clock.Mono())
	if !ok {
		return
	}
	if suppressed > 0 {
		args = append(args, "times_before", suppressed)
	}
	if level >= slog.LevelWarn {
		l.log.Warn(msg, args...)
		return
	}
	l.log.Info(msg, args...)
}

// limiter decides which repeated messages to log. The zero value is ready to use and safe for
// concurrent use.
type limiter struct {
	mu      sync.Mutex
	entries map[string]entry // stale entries are pruned when a key is added
}

type entry struct {
	seen, logged time.Duration // when the message last occurred and was last logged (clock.Mono)
	interval     time.Duration // minimum time until the message is logged again
	suppressed   int           // occurrences since the message was last logged
}

const (
	minInterval = 5 * time.Second
	maxInterval = 10 * time.Minute
	staleAfter  = 30 * time.Second // Raft retries some operations only every 10 s
	maxKeys     = 100              // does not include the shared overflow key
)

func (r entry) stale(now time.Duration) bool { return now-r.seen > staleAfter }

// allow reports whether the message with the given key may be logged and how many occurrences were
// suppressed since it was last logged. The atLeast parameter is the minimum interval for a message
// that keeps recurring.
func (r *limiter) allow(key string, atLeast, now time.Duration) (suppressed int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.entries[key]; !known {
		maps.DeleteFunc(r.entries, func(_ string, old entry) bool { return old.stale(now) })
		if len(r.entries) >= maxKeys {
			key = "" // remote hosts can generate unlimited keys, so excess keys share one entry
		}
	}
	last, known := r.entries[key]
	ok = true
	switch {
	case !known || last.stale(now):
		suppressed = last.suppressed
		last = entry{logged: now, interval: minInterval}
	case now-last.logged < max(last.interval, atLeast):
		ok = false
		last.suppressed++
	default:
		suppressed = last.suppressed
		last.logged, last.interval, last.suppressed = now, min(2*last.interval, maxInterval), 0
	}
	last.seen = now
	if r.entries == nil {
		r.entries = map[string]entry{}
	}
	r.entries[key] = last
	return suppressed, ok
}
