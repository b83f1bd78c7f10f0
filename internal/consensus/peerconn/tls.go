package peerconn

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
)

// TLS gives the configurations for connections between nodes. It is asked for each connection, so
// that certificates can be replaced. Both sides must check the certificate of the other one. The
// handshake of handshake.go takes place inside.
type TLS interface {
	Accepting() *tls.Config
	Dialing(host string) *tls.Config // host is that of the other node's address
}

// secureIn returns a connection that another node has opened, with TLS if nodes use it. The
// handshake takes place when the connection is first read.
func (e *Endpoint) secureIn(conn net.Conn) net.Conn {
	if e.cfg.TLS == nil {
		return conn
	}
	return &secureConn{tls.Server(conn, e.cfg.TLS.Accepting()), conn}
}

// secureOut is the same for a connection that this node has opened to addr.
func (e *Endpoint) secureOut(conn net.Conn, addr string) net.Conn {
	if e.cfg.TLS == nil {
		return conn
	}
	return &secureConn{tls.Client(conn, e.cfg.TLS.Dialing(HostOf(addr))), conn}
}

// secureConn is a connection with TLS. Close never waits, as it would if TLS said goodbye first: all
// that nodes send has a length, so that a connection that was cut off is noticed anyway.
type secureConn struct {
	*tls.Conn
	under net.Conn
}

// Read reads what has arrived. A connection without a goodbye ends like any other.
func (c *secureConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}

// Close closes the connection at once.
func (c *secureConn) Close() error { return c.under.Close() }

// distrust says how a connection has failed because one side does not accept the certificate of the
// other one, or does not use TLS. It is empty if that was not the reason.
func distrust(err error) string {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "refused"
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return "plain"
	}
	if remote, ok := errors.AsType[*net.OpError](err); ok && remote.Op == "remote error" {
		return "refused there"
	}
	return ""
}

// logDistrust logs such a failure, and reports whether it was one.
func (e *Endpoint) logDistrust(what, addr string, err error) bool {
	how := distrust(err)
	if how == "" {
		return false
	}
	e.cfg.Log.LogAttempt("tls "+how+what+addr, slog.LevelWarn, "TLS between nodes has failed", "connection", what, "addr", addr, "err", err)
	return true
}
