//go:build !linux || portable

package respserver

// systemMemory returns 0 because the amount of physical memory is unknown on this platform.
func systemMemory() int64 { return 0 }
