package peerconn

import (
	"net"

	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// rawConn performs I/O with raw system calls that bypass the Go scheduler. It is safe for
// concurrent use, which probe connections rely on.
type rawConn struct {
	net.Conn
	socket *rawio.Socket
}

// Read implements net.Conn.
func (c *rawConn) Read(b []byte) (int, error) { return c.socket.Read(b) }

// Write implements net.Conn.
func (c *rawConn) Write(b []byte) (int, error) { return c.socket.Write(b) }

// tune sets the socket options of a TCP connection and wraps it in a rawConn.
func tune(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	// The connection also works without these options, so errors are ignored.
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3})
	socket, err := rawio.NewSocket(tcp)
	if err != nil {
		return conn
	}
	_ = socket.Control(setUserTimeout)
	return &rawConn{conn, socket}
}
