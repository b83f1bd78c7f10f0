//go:build !linux || portable

package rawio

import (
	"errors"
	"syscall"
)

// peerClosed reports whether the peer has shut down its side. Unlike the Linux version, it cannot
// detect a shutdown while unread data remains.
func peerClosed(fd uintptr) bool {
	var b [1]byte
	n, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return err == nil && n == 0 || errors.Is(err, syscall.ECONNRESET)
}
