//go:build !portable

package clientconn

import "golang.org/x/sys/unix"

func cork(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) // only an optimization
}
