//go:build !portable

package rawio

import "golang.org/x/sys/unix"

// peerClosed reports whether the peer has shut down its side, even if unread data remains.
func peerClosed(fd uintptr) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
	return err == nil && n > 0
}
