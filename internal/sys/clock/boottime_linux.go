//go:build !portable

package clock

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// bootTime reads CLOCK_BOOTTIME. It fails if a sandbox blocks the system call.
func bootTime() (now time.Duration, ok bool) {
	var ts unix.Timespec
	// The call never blocks, so it can bypass the scheduler.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0) //nolint:gosec // as unix.ClockGettime does
	return time.Duration(ts.Nano()), errno == 0
}
