package clock

import (
	"sync/atomic"
	"time"
)

const (
	// near is how far two readings may be apart that count as one.
	near = 100 * time.Microsecond
	// recheck is after how long CLOCK_BOOTTIME itself is read again in any case.
	recheck = 100 * time.Millisecond
)

// bootClock gives CLOCK_BOOTTIME without a system call for each reading. It is safe for
// concurrent use.
//
// Go reads the wall clock and the monotonic clock without a system call, but not this one.
// CLOCK_BOOTTIME is the monotonic clock plus the time the machine was suspended. When the
// machine wakes, the kernel moves the wall clock forward by that time, too. So while the
// distance between the two cheap clocks stays the same, the machine was not suspended. When
// the distance changes, the machine was suspended or somebody set the wall clock, and
// CLOCK_BOOTTIME itself is read.
//
// Somebody may set the wall clock back by exactly the time the machine was suspended. That
// is noticed by the next regular check.
type bootClock struct {
	exact func() time.Duration              // CLOCK_BOOTTIME
	cheap func() (wall, mono time.Duration) // read together

	// lead is CLOCK_BOOTTIME minus the monotonic clock, in ns. It is never too large, and
	// never goes down. It is stored before the other two and loaded after them, so it covers
	// every suspension that they cover.
	lead     atomic.Int64
	distance atomic.Int64 // between the cheap clocks before lead was measured, in ns
	checked  atomic.Int64 // the monotonic clock when lead was measured, in ns
}

// now is at most 2*near behind CLOCK_BOOTTIME, and never ahead of it. It never goes back.
func (c *bootClock) now() time.Duration {
	wall, mono := c.cheap()
	moved := wall - mono - time.Duration(c.distance.Load())
	if moved.Abs() > near || mono-time.Duration(c.checked.Load()) > recheck {
		return c.measure(wall-mono, mono)
	}
	return mono + time.Duration(c.lead.Load())
}

// measure reads CLOCK_BOOTTIME after the cheap clocks were read.
func (c *bootClock) measure(distance, before time.Duration) time.Duration {
	exact := c.exact()
	_, mono := c.cheap()
	lead := c.raise(int64(exact - mono))
	if mono-before <= near { // otherwise this thread was interrupted, and lead may be too small
		c.distance.Store(int64(distance))
		c.checked.Store(int64(mono))
	}
	return mono + lead
}

// raise makes lead at least n and returns it.
func (c *bootClock) raise(n int64) time.Duration {
	for {
		lead := c.lead.Load()
		if n <= lead {
			return time.Duration(lead)
		}
		if c.lead.CompareAndSwap(lead, n) {
			return time.Duration(n)
		}
	}
}
