// Package psyncclient implements the replica side of Redis replication. It receives a full sync and
// then a stream of writes with their offsets. The caller is responsible for applying them.
package psyncclient

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Server holds the address and credentials of a Redis server.
type Server struct {
	Addr           string // host:port
	User, Password string // AUTH is skipped if Password is empty
	Name           string // client name to announce, if the server permits it; may be empty
	Dial           func(ctx context.Context, network, addr string) (net.Conn, error)
}

// IsReply reports whether err is an error reply from the server rather than a connection failure.
func IsReply(err error) bool {
	_, ok := errors.AsType[resp.Error](err)
	return ok
}

// Client is a connection to a Redis server. It is not safe for concurrent use.
type Client struct {
	conn net.Conn
	in   *bufio.Reader

	replyLimit int // see SetMaxReply; 0 for the default
}

const (
	connectTimeout = 3 * time.Second // covers dialing and authentication
	maxReply       = 64 << 20        // in bytes
	bufferSize     = 64 << 10
)

// Connect connects and authenticates. The caller must close the client.
func (s *Server) Connect(ctx context.Context) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := s.Dial(ctx, "tcp", s.Addr)
	if err != nil {
		return nil, err
	}
	c := &Client{conn: conn, in: bufio.NewReaderSize(conn, bufferSize)}
	if err = s.Authenticate(ctx, c); err == nil && s.Name != "" {
		if _, err = c.Do(ctx, "CLIENT", "SETNAME", s.Name); IsReply(err) {
			err = nil
		}
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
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

// Do sends a command and returns the reply. An error reply is returned as a resp.Error. Canceling
// ctx closes the connection.
func (c *Client) Do(ctx context.Context, args ...string) (resp.Value, error) {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if _, err := c.conn.Write(resp.AppendRequest(nil, args...)); err != nil {
		return resp.None, cmp.Or(ctx.Err(), err)
	}
	reply, err := c.reply()
	switch {
	case err != nil:
		return resp.None, cmp.Or(ctx.Err(), err)
	case reply.IsError():
		return resp.None, resp.Error(reply.Bytes())
	}
	return reply, nil
}

// reply reads one reply. It closes the connection if the server stays silent for idleTimeout.
func (c *Client) reply() (resp.Value, error) {
	idle := time.AfterFunc(idleTimeout, func() { _ = c.Close() })
	defer idle.Stop()
	if err := c.skipLines(idle); err != nil {
		return resp.None, err
	}
	return resp.ReadReply(c.in, cmp.Or(c.replyLimit, maxReply))
}

// SetMaxReply sets the size of the largest reply that the client accepts, in bytes.
func (c *Client) SetMaxReply(bytes int64) { c.replyLimit = int(bytes) }

// skipLines discards the newlines that Redis sends to a waiting replica as keepalives. Each one
// resets the idle timer.
func (c *Client) skipLines(idle *time.Timer) error {
	for {
		next, err := c.in.Peek(1)
		if err != nil || next[0] != '\n' {
			return err
		}
		_, _ = c.in.Discard(1) // cannot fail after Peek
		idle.Reset(idleTimeout)
	}
}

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

// ErrNoMaster is returned by End if the server is not a master.
var ErrNoMaster = errors.New("the server is not a master")

// End returns the current end of the server's replication stream. A Holdfast node that has a stream
// reports it regardless of its role, because a fenced cluster must still be drained.
func (c *Client) End(ctx context.Context) (Position, error) {
	info, err := c.Info(ctx, "replication")
	if err != nil {
		return Position{}, err
	}
	end, offset := Position{History: info["master_replid"]}, info["master_repl_offset"]
	// On a Holdfast node, master_repl_offset refers to the Raft log, so use the stream fields
	// instead.
	if id, ok := info["holdfast_stream_id"]; ok {
		end.History, offset, end.Mark = id, info["holdfast_stream_offset"], info["holdfast_stream_mark"]
	} else if role := info["role"]; role != "master" {
		return Position{}, fmt.Errorf("%w: its role is %q", ErrNoMaster, role)
	}
	end.Offset, err = strconv.ParseInt(offset, 10, 64)
	return end, err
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

// Pipeline sends commands in one batch and passes every reply, including error replies, to the
// callback in order. If the callback fails, Pipeline returns its error and the client becomes
// unusable.
func (c *Client) Pipeline(ctx context.Context, commands [][]string, each func(i int, reply resp.Value) error) error {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	var out []byte
	for _, args := range commands {
		out = resp.AppendRequest(out, args...)
	}
	if _, err := c.conn.Write(out); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	for i := range commands {
		reply, err := c.reply()
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if err := each(i, reply); err != nil {
			return err
		}
	}
	return nil
}
