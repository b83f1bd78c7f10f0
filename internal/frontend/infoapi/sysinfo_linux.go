//go:build !portable

package infoapi

import "golang.org/x/sys/unix"

// SystemMemory returns the host's physical memory in bytes, or 0 if it is unknown.
func SystemMemory() int64 {
	var s unix.Sysinfo_t
	if err := unix.Sysinfo(&s); err != nil {
		return 0
	}
	return int64(s.Totalram) * int64(s.Unit)
}
