package clock

import (
	"sync/atomic"
	"time"
)

const (
	// tolerance is the largest difference at which two readings still count as equal.
	tolerance = 100 * time.Microsecond
	// recheck is the maximum interval between actual reads of CLOCK_BOOTTIME.
	recheck = 100 * time.Millisecond
)

// bootClock tracks CLOCK_BOOTTIME without a system call per reading. It is safe for concurrent use.
//
// Go reads the wall and monotonic clocks without a system call. CLOCK_BOOTTIME is the monotonic
// clock plus the time spent suspended, and on resume the kernel advances the wall clock by that
// same time. So as long as the difference between the wall and monotonic clocks is constant, the
// machine has not been suspended. If the difference changes, because of a suspend or a wall clock
// step, CLOCK_BOOTTIME is read again.
//
// A backward step that exactly cancels a suspend is caught by the next periodic check.
type bootClock struct {
	exact func() time.Duration              // CLOCK_BOOTTIME
	cheap func() (wall, mono time.Duration) // wall and monotonic clocks, read together

	// lead is CLOCK_BOOTTIME minus the monotonic clock, in ns. It is never overestimated and never
	// decreases. It is stored before the two fields below and loaded after them, so a reader never
	// combines their new values with a stale lead.
	lead     atomic.Int64
	distance atomic.Int64 // wall minus monotonic clock just before lead was measured, in ns
	checked  atomic.Int64 // the monotonic clock when lead was measured, in ns
}

// now returns a non-decreasing time that trails CLOCK_BOOTTIME by at most 2*tolerance.
func (c *bootClock) now() time.Duration {
	wall, mono := c.cheap()
	moved := wall - mono - time.Duration(c.distance.Load())
	if moved.Abs() > tolerance || mono-time.Duration(c.checked.Load()) > recheck {
		return c.measure(wall-mono, mono)
	}
	return mono + time.Duration(c.lead.Load())
}

// measure reads CLOCK_BOOTTIME. The arguments come from an earlier read of the cheap clocks.
func (c *bootClock) measure(distance, before time.Duration) time.Duration {
	exact := c.exact()
	_, mono := c.cheap()
	lead := c.raise(int64(exact - mono))
	if mono-before <= tolerance { // otherwise the thread was preempted and lead may be too small
		c.distance.Store(int64(distance))
		c.checked.Store(int64(mono))
	}
	return mono + lead
}

// raise increases lead to at least n and returns the new value.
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
