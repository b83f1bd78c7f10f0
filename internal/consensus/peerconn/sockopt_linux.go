//go:build !portable

package peerconn

import "golang.org/x/sys/unix"

func setUserTimeout(fd uintptr) {
	ms := int(UserTimeout.Milliseconds())
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, ms) // best effort
}

// unackedBytes returns the number of written bytes that the remote host has not acknowledged.
func unackedBytes(fd uintptr) (int, error) { return unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }
