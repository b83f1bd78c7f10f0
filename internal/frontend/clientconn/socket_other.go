//go:build !linux || portable

package clientconn

import (
	"errors"
	"syscall"
)

// peerClosed reports whether the peer has shut down its side. Unlike the Linux version, it cannot
// detect a shutdown while unread data remains.
func peerClosed(fd uintptr) bool {
	n, err := peek(fd)
	return err == nil && n == 0 || errors.Is(err, syscall.ECONNRESET)
}

// cork is a no-op, so the FIN follows the last reply in a separate segment.
func cork(uintptr) {}
