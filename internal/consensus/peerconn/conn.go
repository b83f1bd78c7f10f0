package peerconn

import (
	"context"
	"net"
	"time"
)

// Conn is a connection to an authenticated node.
type Conn struct {
	net.Conn
	Remote Hello
}

// Request sends one frame, returns the response and closes the connection. It fails after timeout
// or when ctx is done.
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

// Respond is the server side of Request. It passes one request to handle, sends the result unless
// it is nil, and closes the connection. It returns only errors from sending the response.
func (c *Conn) Respond(handle func(request []byte) []byte) error {
	defer closeConn(c)
	stop := startTimeout(c)
	request, err := readFrame(c, make([]byte, MaxFrame))
	if !stop() || err != nil {
		return nil //nolint:nilerr // the dialer is gone or too slow
	}
	response := handle(request)
	if response == nil {
		return nil
	}
	defer startTimeout(c)()
	return writeFrame(c, response)
}
