//go:build !linux || portable

package clientconn

// cork is a no-op, so the FIN follows the last reply in a separate segment.
func cork(uintptr) {}
