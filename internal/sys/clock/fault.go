//go:build faults

package clock

import (
	"sync/atomic"
	"time"
)

var wallShift, bootShift atomic.Int64 // wallShift is in ms, bootShift in ns

// SetWallOffset skews the wall clock by the given number of milliseconds.
func SetWallOffset(ms int64) { wallShift.Store(ms) }

// SetBootOffset skews CLOCK_BOOTTIME by d.
func SetBootOffset(d time.Duration) { bootShift.Store(int64(d)) }

func wallOffset() int64         { return wallShift.Load() }
func bootOffset() time.Duration { return time.Duration(bootShift.Load()) }
