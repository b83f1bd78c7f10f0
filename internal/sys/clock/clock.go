// Package clock is where all code reads the time: the wall clock, the monotonic clock, and
// CLOCK_BOOTTIME. It does not know what the time is used for.
package clock

import (
	"math"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Clock gives the time. Implementations are safe for concurrent use.
type Clock interface {
	// WallMilli is the wall clock in ms since the Unix epoch. It may step either way.
	WallMilli() int64
	// Boot is the time since some fixed instant. It counts the time the machine or the
	// process was suspended, and never goes back. It may be 0.2 ms behind Exact.
	Boot() time.Duration
	// Exact is Boot by a system call. Leases use it, as their safety rests on it.
	Exact() time.Duration
}

// System is the machine's clock. Builds with the tag "faults" can shift its readings; see
// fault.go.
type System struct{}

var _ Clock = System{}

// WallMilli is the machine's wall clock.
func (System) WallMilli() int64 { return time.Now().UnixMilli() + wallOffset() }

var boot = bootClock{exact: exact, cheap: cheap}

// Boot is CLOCK_BOOTTIME, as bootClock gives it.
func (System) Boot() time.Duration { return boot.now() + bootOffset() }

// Exact reads CLOCK_BOOTTIME.
func (System) Exact() time.Duration { return exact() + bootOffset() }

// exact reads CLOCK_BOOTTIME, or the monotonic clock where a sandbox refuses that.
func exact() time.Duration {
	now, errno := bootTime()
	if errno != 0 {
		return Mono()
	}
	return now
}

func bootTime() (time.Duration, syscall.Errno) {
	var ts unix.Timespec
	// Raw: the call never waits, so the scheduler need not know of it.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0) //nolint:gosec // as unix.ClockGettime does
	return time.Duration(ts.Nano()), errno
}

// CountsSleep reports whether Exact counts the time the machine was suspended. Where it does
// not, no promise that lasts for some time can be relied on.
func CountsSleep() bool {
	_, errno := bootTime()
	return errno == 0
}

// Wall is the wall clock of c minus its Boot. Both are read again if the goroutine was
// interrupted between the readings.
func Wall(c Clock) time.Duration {
	const tries = 5
	var wall time.Duration
	least := time.Duration(math.MaxInt64)
	for range tries {
		before := c.Boot()
		now := time.Duration(c.WallMilli()) * time.Millisecond
		if took := c.Boot() - before; took < least {
			least, wall = took, now-before
		}
		if least <= near {
			break
		}
	}
	return wall
}

// Fake is a clock for tests, which move it. The zero Fake stands at 0.
type Fake struct {
	wall atomic.Int64 // ms
	boot atomic.Int64 // ns
}

var _ Clock = (*Fake)(nil)

// WallMilli is what the wall clock was set to.
func (f *Fake) WallMilli() int64 { return f.wall.Load() }

// Boot is how far the clock was advanced.
func (f *Fake) Boot() time.Duration { return time.Duration(f.boot.Load()) }

// Exact is Boot.
func (f *Fake) Exact() time.Duration { return f.Boot() }

// SetWall sets the wall clock to ms since the epoch. Boot stays as it is.
func (f *Fake) SetWall(ms int64) { f.wall.Store(ms) }

// Advance moves both clocks forward by d.
func (f *Fake) Advance(d time.Duration) {
	f.wall.Add(d.Milliseconds())
	f.boot.Add(int64(d))
}
