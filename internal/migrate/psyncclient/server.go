// Package psyncclient follows a Redis as its replicas do: first it gets all keys, and then every command
// that changes them, each with its place in the stream. It does not know what becomes of them.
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

// Server is a Redis, and how to log in there.
type Server struct {
	Addr           string // host:port
	User, Password string // there is no login without a password
	Dial           func(ctx context.Context, network, addr string) (net.Conn, error)
}

// IsReply reports whether an error is an answer of a server, and not a failure to reach it.
func IsReply(err error) bool {
	_, ok := errors.AsType[resp.Error](err)
	return ok
}

// Client asks a Redis. It is for one goroutine at a time.
type Client struct {
	conn net.Conn
	in   *bufio.Reader
}

const (
	connectBound = 3 * time.Second // for the connection and the login together
	maxReply     = 64 << 20        // bytes of a reply
	bufferSize   = 64 << 10
)

// Connect connects to the server and logs in. The caller closes the connection.
func (s *Server) Connect(ctx context.Context) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, connectBound)
	defer cancel()
	conn, err := s.Dial(ctx, "tcp", s.Addr)
	if err != nil {
		return nil, err
	}
	c := &Client{conn: conn, in: bufio.NewReaderSize(conn, bufferSize)}
	if s.Password == "" {
		return c, nil
	}
	login := []string{"AUTH", s.Password}
	if s.User != "" {
		login = []string{"AUTH", s.User, s.Password}
	}
	_, err = c.Do(ctx, login...)
	refused, ok := errors.AsType[resp.Error](err)
	switch {
	case err == nil, ok && strings.Contains(string(refused), "without any password configured"):
		return c, nil
	case ok:
		err = fmt.Errorf("it refuses the login: %w", err)
	}
	return nil, errors.Join(err, c.Close())
}

// Close closes the connection. It may be called again, and beside other calls.
func (c *Client) Close() error {
	if err := c.conn.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// Do sends a command and returns the reply. An error reply is an error of type resp.Error. If ctx ends
// before, the connection is closed.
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

// reply reads a reply. If the server has hung, the connection is closed.
func (c *Client) reply() (resp.Value, error) {
	silent := time.AfterFunc(silence, func() { _ = c.Close() })
	defer silent.Stop()
	if err := c.skipLines(silent); err != nil {
		return resp.None, err
	}
	return resp.ReadReply(c.in, maxReply)
}

// skipLines passes over the empty lines that a Redis sends to a replica while that has to wait. Each of
// them starts the timer anew.
func (c *Client) skipLines(silent *time.Timer) error {
	for {
		next, err := c.in.Peek(1)
		if err != nil || next[0] != '\n' {
			return err
		}
		_, _ = c.in.Discard(1) // it is there
		silent.Reset(silence)
	}
}

// Info are the lines of a section of INFO by their names.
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

// ErrNoMaster is the error of End if the server is no master.
var ErrNoMaster = errors.New("it is no master")

// End is the present end of the stream that the Redis sends to its replicas.
func (c *Client) End(ctx context.Context) (Place, error) {
	info, err := c.Info(ctx, "replication")
	if err != nil {
		return Place{}, err
	}
	if role := info["role"]; role != "master" {
		return Place{}, fmt.Errorf("%w, but has the role %q", ErrNoMaster, role)
	}
	end, offset := Place{History: info["master_replid"]}, info["master_repl_offset"]
	if id, ok := info["holdfast_stream_id"]; ok { // what it shows to its own clients is about its own nodes
		end.History, offset, end.Mark = id, info["holdfast_stream_offset"], info["holdfast_stream_mark"]
	}
	end.Offset, err = strconv.ParseInt(offset, 10, 64)
	return end, err
}

// Setting is the value of a directive.
func (c *Client) Setting(ctx context.Context, name string) (string, error) {
	reply, err := c.Do(ctx, "CONFIG", "GET", name)
	if err != nil {
		return "", err
	}
	pair := reply.Elems()
	if len(pair) != 2 {
		return "", fmt.Errorf("CONFIG GET does not know %s", name)
	}
	return string(pair[1].Bytes()), nil
}
