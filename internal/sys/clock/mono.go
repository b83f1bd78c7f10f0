package clock

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/sys/wake"
)

var origin = time.Now()

// Mono returns the monotonic time since the process started, unaffected by injected faults. It may
// stop while the machine is suspended, so use it to measure durations but not to decide whether
// something such as a lease has expired.
func Mono() time.Duration { return time.Since(origin) }

// cheap returns the wall clock time and the value of Mono, both from a single reading.
func cheap() (wall, mono time.Duration) {
	now := time.Now()
	return time.Duration(now.UnixNano()), now.Sub(origin)
}

// Since returns the time elapsed since t, which must come from time.Now in this process. Like Mono,
// it may exclude time spent suspended.
func Since(t time.Time) time.Duration { return time.Since(t) }

// Deadline returns the time d from now, for use as a connection deadline.
func Deadline(d time.Duration) time.Time { return time.Now().Add(d) }

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	return wake.Wait(ctx, t.C)
}
