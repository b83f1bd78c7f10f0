// Package respclient is the RESP2 client with which Holdfast talks to Redis servers and to its own
// data ports. Every wait for the server has a deadline. The client never retries a command.
package respclient

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Server holds the address and credentials of a Redis server.
type Server struct {
	Addr           string // host:port
	User, Password string // AUTH is skipped if Password is empty
	Name           string // client name to announce, if the server permits it; may be empty
	Dial           func(ctx context.Context, network, addr string) (net.Conn, error)

	// ConnectTimeout limits dialing and authentication together. The default is three seconds.
	ConnectTimeout time.Duration
	// Timeout is how long the server may stay silent while a reply is due, and how long it may take
	// to receive a request. The default is one minute.
	Timeout time.Duration
}

// IsReply reports whether err is an error reply from the server rather than a connection failure.
func IsReply(err error) bool {
	_, ok := errors.AsType[resp.Error](err)
	return ok
}

// Client is a connection to a Redis server. Any failure other than an error reply closes it, and
// leaves the outcome of the commands in flight unknown. It is not safe for concurrent use.
type Client struct {
	server   Server
	conn     *timeoutConn
	in       *bufio.Reader
	maxReply int // in bytes
}

const (
	defaultConnectTimeout = 3 * time.Second
	// defaultTimeout also suits a replication stream, in which Redis pings every ten seconds.
	defaultTimeout = time.Minute
	// slowTimeout replaces Server.Timeout in DoSlow, which pings the server every pingInterval.
	slowTimeout  = time.Hour
	pingInterval = 5 * time.Second

	defaultMaxReply = 64 << 20
	bufferSize      = 64 << 10
)

// timeoutConn gives each read and write its own deadline, so the time that the caller spends
// between them never counts against the server.
type timeoutConn struct {
	net.Conn
	timeout time.Duration
}

func (c *timeoutConn) Read(p []byte) (int, error) {
	_ = c.SetReadDeadline(clock.Deadline(c.timeout)) // fails only if closed
	n, err := c.Conn.Read(p)
	return n, c.explain(err)
}

func (c *timeoutConn) Write(p []byte) (int, error) {
	_ = c.SetWriteDeadline(clock.Deadline(c.timeout)) // fails only if closed
	n, err := c.Conn.Write(p)
	return n, c.explain(err)
}

func (c *timeoutConn) explain(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return c.timeoutError(c.timeout)
	}
	return err
}

func (c *timeoutConn) timeoutError(waited time.Duration) error {
	return fmt.Errorf("%s has not responded for %v: %w", c.RemoteAddr(), waited, os.ErrDeadlineExceeded)
}

// Connect connects and authenticates. The caller must close the client.
func (s *Server) Connect(ctx context.Context) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.ConnectTimeout, defaultConnectTimeout))
	defer cancel()

	raw, err := s.Dial(ctx, "tcp", s.Addr)
	if err != nil {
		return nil, err
	}
	conn := &timeoutConn{raw, cmp.Or(s.Timeout, defaultTimeout)}
	c := &Client{server: *s, conn: conn, in: bufio.NewReaderSize(conn, bufferSize), maxReply: defaultMaxReply}

	if err := s.Authenticate(ctx, c); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if s.Name != "" {
		if _, err := c.Do(ctx, "CLIENT", "SETNAME", s.Name); err != nil && !IsReply(err) {
			return nil, err
		}
	}
	return c, nil
}

// Authenticate logs in on c. It succeeds if the server requires no password.
func (s *Server) Authenticate(ctx context.Context, c *Client) error {
	if s.Password == "" {
		return nil
	}
	login := []string{"AUTH", s.Password}
	if s.User != "" {
		login = []string{"AUTH", s.User, s.Password}
	}
	_, err := c.Do(ctx, login...)
	switch reply, ok := errors.AsType[resp.Error](err); {
	case !ok:
		return err
	case strings.Contains(string(reply), "without any password configured"), strings.Contains(string(reply), "no password is set"):
		return nil
	}
	return fmt.Errorf("authentication failed: %w", err)
}

// Close closes the connection. It may be called repeatedly, and concurrently with other methods.
func (c *Client) Close() error {
	if err := c.conn.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// RemoteAddr returns the server's network address.
func (c *Client) RemoteAddr() net.Addr { return c.conn.RemoteAddr() }

// SetMaxReply sets the size of the largest reply that the client accepts, in bytes.
func (c *Client) SetMaxReply(bytes int64) { c.maxReply = int(bytes) }

// Do sends a command and returns the reply. An error reply is returned as a resp.Error. Canceling
// ctx closes the connection.
func (c *Client) Do(ctx context.Context, args ...string) (resp.Value, error) {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()

	if _, err := c.conn.Write(resp.AppendRequest(nil, args...)); err != nil {
		return resp.None, c.fail(ctx, err)
	}

	reply, err := c.readReply()
	switch {
	case err != nil:
		return resp.None, c.fail(ctx, err)
	case reply.IsError():
		return resp.None, resp.Error(reply.Bytes())
	}
	return reply, nil
}

// DoSlow is like Do for a command whose duration depends on the size of a dataset. It waits for up
// to an hour, provided that the server keeps responding on other connections.
func (c *Client) DoSlow(ctx context.Context, args ...string) (resp.Value, error) {
	usual := c.conn.timeout
	c.conn.timeout = slowTimeout
	defer func() { c.conn.timeout = usual }()

	var frozen error
	var watching sync.WaitGroup
	watchCtx, stop := context.WithCancel(ctx)
	watching.Go(func() {
		for clock.Sleep(watchCtx, pingInterval) {
			if c.server.isSilent(watchCtx, usual) {
				frozen = c.conn.timeoutError(usual)
				_ = c.Close() // ends Do
				return
			}
		}
	})

	reply, err := c.Do(ctx, args...)
	stop()
	watching.Wait()
	if err != nil && !IsReply(err) {
		return resp.None, cmp.Or(ctx.Err(), frozen, err)
	}
	return reply, err
}

// isSilent reports whether a PING on a new connection times out. A refusal is a response too.
func (s *Server) isSilent(ctx context.Context, timeout time.Duration) bool {
	patient := *s
	patient.ConnectTimeout = timeout

	c, err := patient.Connect(ctx)
	if err == nil {
		defer c.Close()
		_, err = c.Do(ctx, "PING")
	}
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}

// Pipeline sends commands in one batch and passes every reply, including error replies, to the
// callback in order. If the callback fails, Pipeline closes the connection and returns the error.
// Canceling ctx also closes the connection.
func (c *Client) Pipeline(ctx context.Context, commands [][]string, each func(i int, reply resp.Value) error) error {
	var encoded []byte
	for _, args := range commands {
		encoded = resp.AppendRequest(encoded, args...)
	}
	return c.PipelineEncoded(ctx, encoded, len(commands), each)
}

// PipelineEncoded is like Pipeline for n commands that are already encoded. It does not use encoded
// after it returns.
func (c *Client) PipelineEncoded(ctx context.Context, encoded []byte, n int, each func(i int, reply resp.Value) error) error {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()

	// The server may stop reading until its replies are read, so the write runs concurrently and
	// takes as long as the callbacks do. If it fails or stalls, so does a read.
	var writing sync.WaitGroup
	_ = c.conn.SetWriteDeadline(time.Time{}) // fails only if closed
	writing.Go(func() { _, _ = c.conn.Conn.Write(encoded) })
	defer func() {
		// A faulty server could send all replies without reading the commands.
		_ = c.conn.SetWriteDeadline(clock.Deadline(c.conn.timeout))
		writing.Wait()
	}()

	for i := range n {
		reply, err := c.readReply()
		if err != nil {
			return c.fail(ctx, err)
		}
		if err := each(i, reply); err != nil {
			_ = c.Close() // the remaining replies are unread
			return err
		}
	}
	return nil
}

// fail closes the connection after an I/O error, so that a late reply cannot be taken for that of
// the next command. It returns the error to report.
func (c *Client) fail(ctx context.Context, err error) error {
	_ = c.Close()
	return cmp.Or(ctx.Err(), err)
}

func (c *Client) readReply() (resp.Value, error) {
	if err := c.SkipKeepalives(); err != nil {
		return resp.None, err
	}
	return resp.ReadReply(c.in, c.maxReply)
}

// SkipKeepalives discards the newlines that Redis sends to a waiting replica, and returns once
// other input is available.
func (c *Client) SkipKeepalives() error {
	for {
		next, err := c.in.Peek(1)
		if err != nil || next[0] != '\n' {
			return err
		}
		_, _ = c.in.Discard(1) // cannot fail after Peek
	}
}

// Reader returns the connection's input, for a replication stream. Server.Timeout still applies.
func (c *Client) Reader() *bufio.Reader { return c.in }

// Write sends data that has no reply. It may be called concurrently with reads from Reader.
func (c *Client) Write(p []byte) (int, error) { return c.conn.Write(p) }

// Info returns the fields of an INFO section.
func (c *Client) Info(ctx context.Context, section string) (map[string]string, error) {
	reply, err := c.Do(ctx, "INFO", section)
	if err != nil {
		return nil, err
	}
	lines := map[string]string{}
	for line := range strings.Lines(string(reply.Bytes())) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			lines[name] = value
		}
	}
	return lines, nil
}

// Setting returns the value of a configuration directive.
func (c *Client) Setting(ctx context.Context, name string) (string, error) {
	reply, err := c.Do(ctx, "CONFIG", "GET", name)
	if err != nil {
		return "", err
	}
	pair := reply.Elems()
	if len(pair) != 2 {
		return "", fmt.Errorf("CONFIG GET returned no value for %s", name)
	}
	return string(pair[1].Bytes()), nil
}
