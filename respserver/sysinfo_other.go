//go:build !linux || portable

package respserver

// systemMemory returns 0, which means that the host's physical memory is unknown.
func systemMemory() int64 { return 0 }
