package peerconn

import (
	"net"

	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// quietConn is a connection between nodes that is read and written by system calls of which the Go
// scheduler is not informed. It is safe for concurrent use, because different goroutines write
// pings and answers to probes.
type quietConn struct {
	net.Conn
	socket *rawio.Socket
}

// Read reads what has arrived, and waits for that.
func (c *quietConn) Read(b []byte) (int, error) { return c.socket.Read(b) }

// Write writes all of b.
func (c *quietConn) Write(b []byte) (int, error) { return c.socket.Write(b) }

// tuned is a connection between nodes with its options set.
func tuned(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3}) // it works without
	socket, err := rawio.NewSocket(tcp)
	if err != nil {
		return conn
	}
	_ = socket.Control(setUserTimeout) // best effort
	return &quietConn{conn, socket}
}
