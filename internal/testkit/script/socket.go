package script

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// timeout applies to every read and write of a Socket.
const timeout = time.Minute

// Socket is a Session that talks to a server over TCP. It sends FLUSHALL when it is opened. It is
// not safe for concurrent use and must be closed with CloseAll.
type Socket struct {
	addr  string
	proto int
	conns map[string]*testkit.Client
	ids   map[string]string // client IDs by connection name, for <id …>
}

var (
	_ Session    = (*Socket)(nil)
	_ Sender     = (*Socket)(nil)
	_ Receiver   = (*Socket)(nil)
	_ Closer     = (*Socket)(nil)
	_ TimePasser = (*Socket)(nil)
)

// Dial opens a session with the server at addr using the given protocol version.
func Dial(addr string, proto int) (*Socket, error) {
	s := &Socket{addr: addr, proto: proto, conns: map[string]*testkit.Client{}, ids: map[string]string{}}
	if _, err := s.Do("c1", []string{"FLUSHALL"}); err != nil {
		s.CloseAll()
		return nil, err
	}
	return s, nil
}

// CloseAll closes all connections.
func (s *Socket) CloseAll() {
	for _, c := range s.conns {
		_ = c.Close()
	}
}

// conn returns the named connection, opening it if necessary.
func (s *Socket) conn(name string) (*testkit.Client, error) {
	if c := s.conns[name]; c != nil {
		return c, nil
	}
	c, err := testkit.Dial(s.addr, timeout)
	if err != nil {
		return nil, err
	}
	s.conns[name] = c
	if s.proto == 3 {
		if _, err := c.Do("HELLO", "3"); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// Do sends a command and reads its reply, except for CLIENT REPLY OFF and CLIENT REPLY SKIP, which
// have none.
func (s *Socket) Do(conn string, args []string) (testkit.Reply, error) {
	if err := s.Send(conn, args); err != nil {
		return testkit.Reply{}, err
	}
	switch strings.ToLower(strings.Join(args, " ")) {
	case "client reply off", "client reply skip":
		return testkit.Reply{}, nil
	}
	return s.conns[conn].Read()
}

// Send sends a command without reading a reply.
func (s *Socket) Send(conn string, args []string) error {
	c, err := s.conn(conn)
	if err != nil {
		return err
	}
	if args, err = s.expandIDs(args); err != nil {
		return err
	}
	return c.Send(args...)
}

// expandIDs replaces each <id name> argument with the client ID of the named connection.
func (s *Socket) expandIDs(args []string) ([]string, error) {
	args = slices.Clone(args)
	for i, a := range args {
		name, ok := strings.CutPrefix(a, "<id ")
		if !ok {
			continue
		}
		name = strings.TrimSuffix(name, ">")
		if s.ids[name] == "" {
			r, err := s.Do(name, []string{"CLIENT", "ID"})
			if err != nil {
				return nil, err
			}
			s.ids[name] = string(r.Text)
		}
		args[i] = s.ids[name]
	}
	return args, nil
}

// Receive reads the next message on a connection.
func (s *Socket) Receive(conn string) (testkit.Reply, error) {
	c, err := s.conn(conn)
	if err != nil {
		return testkit.Reply{}, err
	}
	return c.Read()
}

// Close closes a connection. Reusing the name opens a new connection.
func (s *Socket) Close(conn string) error {
	c, err := s.conn(conn)
	if err != nil {
		return err
	}
	delete(s.conns, conn)
	delete(s.ids, conn)
	return c.Close()
}

// Closed waits until the server has closed a connection.
func (s *Socket) Closed(conn string) error {
	c := s.conns[conn]
	if c == nil {
		return fmt.Errorf("unknown connection %s", conn)
	}
	delete(s.conns, conn)
	delete(s.ids, conn)
	defer c.Close()
	r, err := c.Read()
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("connection still open: received %s", Render(r))
}

// Pass advances time by making the server sleep. DEBUG SLEEP must be enabled.
func (s *Socket) Pass(d time.Duration) error {
	_, err := s.Do("(time)", []string{"DEBUG", "SLEEP", strconv.FormatFloat(d.Seconds(), 'f', 3, 64)})
	return err
}

// Watched is a Socket that also subscribes to the server's keyspace events.
type Watched struct {
	*Socket
	sub *testkit.Client
}

var _ EventSource = (*Watched)(nil)

// DialWatched is like Watch but for a real redis-server. It disables active expiration so that only
// commands trigger events.
func DialWatched(addr string, proto int) (*Watched, error) {
	w, err := Watch(addr, proto)
	if err != nil {
		return nil, err
	}
	if _, err := w.Do("(time)", []string{"DEBUG", "SET-ACTIVE-EXPIRE", "0"}); err != nil {
		w.CloseAll()
		return nil, err
	}
	return w, nil
}

// Watch is like Dial but also subscribes to keyspace events. The server must be configured with
// notify-keyspace-events KEA.
func Watch(addr string, proto int) (*Watched, error) {
	s, err := Dial(addr, proto)
	if err != nil {
		return nil, err
	}
	sub, err := testkit.Dial(addr, timeout)
	if err != nil {
		s.CloseAll()
		return nil, err
	}
	s.conns["(events)"] = sub
	_, err = sub.Do("PSUBSCRIBE", "__keyevent@*")
	return &Watched{Socket: s, sub: sub}, err
}

// Events returns the events published since the previous call, using a PING reply as the end
// marker.
func (w *Watched) Events() ([]string, error) {
	if err := w.sub.Send("PING"); err != nil {
		return nil, err
	}
	var events []string
	for {
		r, err := w.sub.Read()
		if err != nil {
			return events, err
		}
		parts := r.Strings()
		if len(parts) != 4 {
			return events, nil
		}
		_, name, _ := strings.Cut(parts[2], "__:")
		events = append(events, name+"("+parts[3]+")")
	}
}
