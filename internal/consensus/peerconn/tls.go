package peerconn

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"

	"github.com/holdfast/holdfast/internal/security/certs"
)

// TLS provides the TLS configurations for peer connections. It is consulted for each connection so
// that certificates can be reloaded. Both configurations must verify the remote certificate. The
// peer handshake runs inside the TLS session.
type TLS interface {
	PeerServer() *tls.Config
	PeerClient(host string) *tls.Config // host is the host part of the dialed address
}

// secureInbound wraps an accepted connection in TLS, if enabled. The TLS handshake happens on the
// first read.
func (e *Endpoint) secureInbound(conn net.Conn) net.Conn {
	if e.cfg.TLS == nil {
		return conn
	}
	queued := e.handshakes.Wrap(conn)
	return &inboundConn{secureConn{tls.Server(queued, e.cfg.TLS.PeerServer()), queued}, queued}
}

// inboundConn is a secureConn whose TLS handshake waits in the endpoint's queue.
type inboundConn struct {
	secureConn
	queued *certs.QueuedConn
}

// Read implements net.Conn. The TLS handshake is over when the first call returns.
func (c *inboundConn) Read(b []byte) (int, error) {
	defer c.queued.EndHandshake()
	return c.secureConn.Read(b)
}

func (e *Endpoint) secureOutbound(conn net.Conn, addr string) net.Conn {
	if e.cfg.TLS == nil {
		return conn
	}
	return &secureConn{tls.Client(conn, e.cfg.TLS.PeerClient(HostOf(addr))), conn}
}

// secureConn is a TLS connection whose Close never blocks, because it skips the close_notify alert.
// All messages are length-prefixed, so truncation is still detected.
type secureConn struct {
	*tls.Conn
	raw net.Conn
}

// Read reports a missing close_notify as a plain io.EOF.
func (c *secureConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}

// Close closes the underlying connection.
func (c *secureConn) Close() error { return c.raw.Close() }

// tlsFailure classifies an error caused by a rejected certificate or by a peer that does not use
// TLS. It returns "" for other errors.
func tlsFailure(err error) string {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "rejected"
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return "plain"
	}
	if remote, ok := errors.AsType[*net.OpError](err); ok && remote.Op == "remote error" {
		return "rejected remotely"
	}
	return ""
}

// logTLSFailure logs err and returns true if err is a TLS failure.
func (e *Endpoint) logTLSFailure(direction, addr string, err error) bool {
	cause := tlsFailure(err)
	if cause == "" {
		return false
	}
	e.cfg.Log.LogAttempt("tls "+cause+direction+addr, slog.LevelWarn, "TLS handshake with peer failed", "connection", direction, "addr", addr, "err", err)
	return true
}
