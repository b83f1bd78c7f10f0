//go:build !linux || portable

package clock

import "time"

// bootTime reports that CLOCK_BOOTTIME is unavailable, which disables leases.
func bootTime() (now time.Duration, ok bool) { return 0, false }
