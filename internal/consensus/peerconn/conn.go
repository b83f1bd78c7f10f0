package peerconn

import (
	"context"
	"net"
	"time"

	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// Conn is a connection to an authenticated node.
type Conn struct {
	net.Conn
	Remote Hello
}

// Request sends one frame, returns the response and closes the connection. It fails when the
// timeout expires or ctx is done.
func (c *Conn) Request(ctx context.Context, timeout time.Duration, request []byte) ([]byte, error) {
	defer closeConn(c)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { closeConn(c) })()
	if err := writeFrame(c, request); err != nil {
		return nil, err
	}
	return readFrame(c, make([]byte, MaxFrame))
}

// Respond is the server side of Request. It passes one request to the handler, sends the result
// unless it is nil, and closes the connection. Only a failure to send is reported as an error.
func (c *Conn) Respond(handle func(request []byte) []byte) error {
	defer closeConn(c)
	stop := startTimeout(c)
	request, err := readFrame(c, make([]byte, MaxFrame))
	if !stop() || err != nil {
		return nil // the dialer is gone or too slow
	}
	response := handle(request)
	if response == nil {
		return nil
	}
	defer startTimeout(c)()
	return writeFrame(c, response)
}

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

// NetConn returns the underlying connection.
func (c *rawConn) NetConn() net.Conn { return c.Conn }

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
