//go:build !portable

package respserver

import "golang.org/x/sys/unix"

// systemMemory returns the host's physical memory in bytes, or 0 if it is unknown.
func systemMemory() int64 {
	var s unix.Sysinfo_t
	if err := unix.Sysinfo(&s); err != nil {
		return 0
	}
	return int64(s.Totalram) * int64(s.Unit)
}
