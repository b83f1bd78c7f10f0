// Package clock is the single source of time for all other packages. It provides the wall clock,
// the monotonic clock and CLOCK_BOOTTIME.
package clock

import (
	"math"
	"sync/atomic"
	"time"
)

// Clock is a source of time. Implementations are safe for concurrent use.
type Clock interface {
	// WallMilli returns the Unix time in ms. It may jump in either direction.
	WallMilli() int64
	// Boot returns the time since an arbitrary fixed point, including time spent suspended. It
	// never decreases and may trail Exact by up to 0.2 ms.
	Boot() time.Duration
	// Exact is like Boot but never lags, at the cost of a system call. Leases rely on it for
	// safety.
	Exact() time.Duration
}

// System is the machine's clock. Builds with the "faults" tag can skew it; see fault.go.
type System struct{}

var _ Clock = System{}

// WallMilli implements Clock.
func (System) WallMilli() int64 { return time.Now().UnixMilli() + wallOffset() }

var boot = bootClock{exact: exact, cheap: cheap}

// Boot implements Clock.
func (System) Boot() time.Duration { return boot.now() + bootOffset() }

// Exact implements Clock.
func (System) Exact() time.Duration { return exact() + bootOffset() }

// exact reads CLOCK_BOOTTIME, or the monotonic clock if CLOCK_BOOTTIME is unavailable.
func exact() time.Duration {
	now, ok := bootTime()
	if !ok {
		return Mono()
	}
	return now
}

// CountsSuspend reports whether Exact includes time spent suspended. If it does not, time-based
// guarantees such as leases are unsafe.
func CountsSuspend() bool {
	_, ok := bootTime()
	return ok
}

// WallMinusBoot returns the offset of c's wall clock from its Boot clock. It retries if the
// goroutine is preempted between the readings.
func WallMinusBoot(c Clock) time.Duration {
	const tries = 5
	var wall time.Duration
	fastest := time.Duration(math.MaxInt64)
	for range tries {
		before := c.Boot()
		now := time.Duration(c.WallMilli()) * time.Millisecond
		if took := c.Boot() - before; took < fastest {
			fastest, wall = took, now-before
		}
		if fastest <= tolerance {
			break
		}
	}
	return wall
}

// Fake is a manually advanced clock for tests. The zero value reads 0.
type Fake struct {
	wall atomic.Int64 // Unix time in ms
	boot atomic.Int64 // Boot time in ns
}

var _ Clock = (*Fake)(nil)

// WallMilli implements Clock.
func (f *Fake) WallMilli() int64 { return f.wall.Load() }

// Boot implements Clock.
func (f *Fake) Boot() time.Duration { return time.Duration(f.boot.Load()) }

// Exact implements Clock.
func (f *Fake) Exact() time.Duration { return f.Boot() }

// SetWall sets the wall clock to a Unix time in ms without affecting Boot.
func (f *Fake) SetWall(ms int64) { f.wall.Store(ms) }

// Advance moves both clocks forward by d.
func (f *Fake) Advance(d time.Duration) {
	f.wall.Add(d.Milliseconds())
	f.boot.Add(int64(d))
}

// FormatMilli formats a Unix time in milliseconds as RFC 3339 in UTC, with millisecond precision.
func FormatMilli(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}
