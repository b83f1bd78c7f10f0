//go:build !portable

package respserver_test

import (
	"net"

	"golang.org/x/sys/unix"
)

// detectsHangUpBehindData is true if the server notices a disconnect while unread data remains.
const detectsHangUpBehindData = true

// arrived reports whether the server's kernel has acknowledged everything that p sent.
func (p *peer) arrived() bool {
	conn := p.conn
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = wrapper.NetConn()
	}
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return false
	}
	left := 1
	_ = raw.Control(func(fd uintptr) {
		if left, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ); err != nil {
			left = 1
		}
	})
	return left == 0
}
