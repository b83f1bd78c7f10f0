//go:build !linux || portable

package infoapi

// SystemMemory returns 0 because the amount of physical memory is unknown on this platform.
func SystemMemory() int64 { return 0 }
