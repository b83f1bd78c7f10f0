package testkit

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// dialTimeout caps the connect time, so that an unreachable node does not stall master discovery.
const dialTimeout = time.Second

// Reply is a RESP2 or RESP3 reply as received from the server.
type Reply struct {
	Type  byte    // RESP type byte: + - : $ * % ~ > _ , # = (
	Null  bool    // $-1, *-1 or _
	Text  []byte  // payload of a non-aggregate reply
	Elems []Reply // aggregate elements; keys and values alternate in a map
}

// Err returns a ReplyError if r is an error reply, and nil otherwise.
func (r Reply) Err() error {
	if r.Type == '-' {
		return ReplyError(r.Text)
	}
	return nil
}

// ReplyError is an error reply from the server.
type ReplyError string

// Error returns the message without the leading dash.
func (e ReplyError) Error() string { return string(e) }

// Int returns the reply as an integer, or 0 if it is not one.
func (r Reply) Int() int64 {
	n, _ := strconv.ParseInt(string(r.Text), 10, 64)
	return n
}

// String formats the reply on one line, including type bytes. It is used in messages and to compare
// servers.
func (r Reply) String() string {
	switch r.Type {
	case '*', '%', '~', '>':
		if r.Null {
			return string(r.Type) + "null"
		}
		parts := make([]string, len(r.Elems))
		for i, e := range r.Elems {
			parts[i] = e.String()
		}
		return string(r.Type) + "[" + strings.Join(parts, " ") + "]"
	case '$', '=':
		if r.Null {
			return "$null"
		}
		return string(r.Type) + strconv.Quote(string(r.Text))
	case 0:
		return "(no reply)"
	}
	return string(r.Type) + string(r.Text)
}

// Strings returns the elements of an array reply as strings.
func (r Reply) Strings() []string {
	out := make([]string, len(r.Elems))
	for i, e := range r.Elems {
		out[i] = string(e.Text)
	}
	return out
}

// Map converts a map reply, or a flat array of key-value pairs, to a Go map.
func (r Reply) Map() map[string]Reply {
	out := make(map[string]Reply, len(r.Elems)/2)
	for i := 0; i+1 < len(r.Elems); i += 2 {
		out[string(r.Elems[i].Text)] = r.Elems[i+1]
	}
	return out
}

// Client is a raw RESP connection to one server. It neither retries nor interprets commands. It is
// not safe for concurrent use, except for Close.
type Client struct {
	conn    net.Conn
	in      *bufio.Reader
	raw     *bytes.Buffer // all bytes read; nil unless recording
	timeout time.Duration // applies to each read and write
}

// Dial connects to addr, which is a Unix socket path if it starts with a slash. The timeout applies
// to each subsequent read and write.
func Dial(addr string, timeout time.Duration) (*Client, error) {
	return dial(addr, min(timeout, dialTimeout), timeout)
}

func dial(addr string, dialTimeout, timeout time.Duration) (*Client, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	network := "tcp"
	if strings.HasPrefix(addr, "/") {
		network = "unix"
	}
	conn, err := dialer.DialContext(context.Background(), network, addr)
	if err != nil {
		return nil, err
	}
	return NewClient(conn, timeout), nil
}

// NewClient returns a client that takes ownership of conn.
func NewClient(conn net.Conn, timeout time.Duration) *Client {
	return &Client{conn: conn, in: bufio.NewReaderSize(conn, 64<<10), timeout: timeout}
}

// MustDial is like Dial but fails the test on error. The client is closed during test cleanup.
func MustDial(tb testing.TB, addr string) *Client {
	tb.Helper()
	c, err := dial(addr, 10*time.Second, 30*time.Second) // allow for SYN retransmission after 1 s
	if err != nil {
		tb.Fatalf("connect: %v", err)
	}
	tb.Cleanup(func() { _ = c.Close() })
	return c
}

// MustDialTLS is like MustDial for a TLS port. It also fails the test if the handshake fails.
func MustDialTLS(tb testing.TB, addr string, cfg *tls.Config) *Client {
	tb.Helper()
	conn, err := (&tls.Dialer{Config: cfg}).DialContext(tb.Context(), "tcp", addr)
	if err != nil {
		tb.Fatalf("connect: %v", err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	return NewClient(conn, time.Minute)
}

// Close closes the connection.
func (c *Client) Close() error { return c.conn.Close() }

// Addr returns the local address, as shown by CLIENT LIST.
func (c *Client) Addr() string { return c.conn.LocalAddr().String() }

// Record starts recording the raw bytes of all replies; see Recorded.
func (c *Client) Record() { c.raw = new(bytes.Buffer) }

// Recorded returns the bytes recorded since the previous call.
func (c *Client) Recorded() []byte {
	out := bytes.Clone(c.raw.Bytes())
	c.raw.Reset()
	return out
}

// Do sends a command and reads its reply. For an error reply, it returns both the reply and a
// ReplyError.
func (c *Client) Do(args ...string) (Reply, error) {
	if err := c.Send(args...); err != nil {
		return Reply{}, err
	}
	r, err := c.Read()
	if err != nil {
		return r, err
	}
	return r, r.Err()
}

// MustDo is like Do but fails the test on error.
func (c *Client) MustDo(tb testing.TB, args ...string) Reply {
	tb.Helper()
	r, err := c.Do(args...)
	if err != nil {
		tb.Fatalf("%s: %v", abbreviate(args), err)
	}
	return r
}

// abbreviate formats a command for messages, truncating it if it is long.
func abbreviate(args []string) string {
	text := strings.Join(args, " ")
	if len(text) > 80 {
		text = text[:80] + "…"
	}
	return text
}

// Pipeline sends all commands in a single write and reads one reply for each.
func (c *Client) Pipeline(commands ...[]string) ([]Reply, error) {
	var out []byte
	for _, args := range commands {
		out = AppendCommand(out, args...)
	}
	if err := c.SendBytes(out); err != nil {
		return nil, err
	}
	replies := make([]Reply, 0, len(commands))
	for range commands {
		r, err := c.Read()
		if err != nil {
			return replies, err
		}
		replies = append(replies, r)
	}
	return replies, nil
}

// Send sends a command without reading the reply.
func (c *Client) Send(args ...string) error { return c.SendBytes(AppendCommand(nil, args...)) }

// SendBytes writes b to the connection unmodified.
func (c *Client) SendBytes(b []byte) error {
	if err := c.conn.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	_, err := c.conn.Write(b)
	return err
}

// AppendCommand appends a command to b, encoded as an array of bulk strings.
func AppendCommand(b []byte, args ...string) []byte {
	b = append(b, '*')
	b = strconv.AppendInt(b, int64(len(args)), 10)
	b = append(b, '\r', '\n')
	for _, a := range args {
		b = append(b, '$')
		b = strconv.AppendInt(b, int64(len(a)), 10)
		b = append(b, '\r', '\n')
		b = append(b, a...)
		b = append(b, '\r', '\n')
	}
	return b
}

// Read reads one reply using the client's timeout.
func (c *Client) Read() (Reply, error) { return c.ReadWithin(c.timeout) }

// ReadWithin reads one reply using limit as the timeout.
func (c *Client) ReadWithin(limit time.Duration) (Reply, error) {
	if err := c.conn.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return Reply{}, err
	}
	return c.read()
}

// Readable reports whether data or EOF arrives within limit.
func (c *Client) Readable(limit time.Duration) bool {
	if c.conn.SetReadDeadline(time.Now().Add(limit)) != nil {
		return true // the next read will report the error
	}
	_, err := c.in.Peek(1)
	var timeout net.Error
	return !errors.As(err, &timeout) || !timeout.Timeout()
}

// WaitClosed waits for the server to close the connection, discarding any data received. It returns
// an error if the connection is still open after limit.
func (c *Client) WaitClosed(limit time.Duration) error {
	if err := c.conn.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, c.in)
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return fmt.Errorf("connection still open after %v", limit)
	}
	return nil
}

// PeerClosed reports whether the server has closed the connection and no unread data remains. It
// does not block.
func (c *Client) PeerClosed() bool {
	tcp, ok := c.conn.(*net.TCPConn)
	if !ok || c.in.Buffered() > 0 {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return true
	}
	closed := false
	var buf [1]byte
	err = raw.Control(func(fd uintptr) {
		n, _, err := unix.Recvfrom(int(fd), buf[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		closed = n == 0 && err == nil || err != nil && err != unix.EAGAIN && err != unix.EINTR
	})
	return closed || err != nil
}

// CloseWrite shuts down the writing side of the connection.
func (c *Client) CloseWrite() error {
	tcp, ok := c.conn.(*net.TCPConn)
	if !ok {
		return errors.New("not a TCP connection")
	}
	return tcp.CloseWrite()
}

func (c *Client) read() (Reply, error) {
	line, err := c.line()
	if err != nil {
		return Reply{}, err
	}
	if len(line) == 0 {
		return Reply{}, errors.New("empty line in reply")
	}
	r := Reply{Type: line[0]}
	rest := line[1:]
	switch r.Type {
	case '+', '-', ':', ',', '#', '(':
		r.Text = rest
		return r, nil
	case '_':
		r.Null = true
		return r, nil
	}
	n, err := strconv.Atoi(string(rest))
	if err != nil {
		return r, fmt.Errorf("invalid length in reply: %w", err)
	}
	if n < 0 {
		r.Null = true
		return r, nil
	}
	switch r.Type {
	case '$', '=':
		r.Text, err = c.bytes(n)
	case '%':
		r.Elems, err = c.elems(2 * n)
	case '*', '~', '>':
		r.Elems, err = c.elems(n)
	default:
		err = fmt.Errorf("unknown reply type %q", line)
	}
	return r, err
}

func (c *Client) elems(n int) ([]Reply, error) {
	out := make([]Reply, 0, min(n, 1<<20))
	for range n {
		e, err := c.read()
		if err != nil {
			return out, err
		}
		out = append(out, e)
	}
	return out, nil
}

func (c *Client) line() ([]byte, error) {
	line, err := c.in.ReadBytes('\n')
	if err != nil {
		return nil, err
	}
	c.record(line)
	if !bytes.HasSuffix(line, []byte("\r\n")) {
		return nil, fmt.Errorf("reply line not terminated by CRLF: %q", line)
	}
	return line[:len(line)-2], nil
}

func (c *Client) bytes(n int) ([]byte, error) {
	b := make([]byte, n+2)
	if _, err := io.ReadFull(c.in, b); err != nil {
		return nil, err
	}
	c.record(b)
	if b[n] != '\r' || b[n+1] != '\n' {
		return nil, errors.New("bulk string not terminated by CRLF")
	}
	return b[:n:n], nil
}

func (c *Client) record(b []byte) {
	if c.raw != nil {
		c.raw.Write(b)
	}
}
