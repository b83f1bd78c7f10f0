package verify

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// replyTimeout is how long a client waits for a reply before it closes the connection.
const replyTimeout = 6 * time.Second

// Result is the result of one command.
type Result struct {
	testkit.Reply // the zero value if there was no reply
	// Outcome follows P5: every error reply except INDOUBT means Rejected, as does a command that
	// was never sent.
	Outcome    testkit.Outcome
	Start, End time.Duration // clock.Mono before the request and after the reply
	Conn       ConnID
}

// ConnID identifies a connection.
type ConnID struct {
	Client string // as in the timeline
	Number int    // how many connections the client closed before this one
}

// Client sends commands to the master and never retries them. It finds the master through the
// Sentinel ports or, among shards, by following MOVED. If the cluster forwards commands, it may use
// any node. It reconnects as needed and is not safe for concurrent use.
type Client struct {
	env    *Env
	name   string
	conn   *testkit.Client // nil while disconnected
	closed int             // number of earlier connections
}

// Client returns a new, unconnected client. The number n identifies it in the timeline.
func (e *Env) Client(n int) *Client {
	return &Client{env: e, name: fmt.Sprintf("%s/%d", e.Name, n)}
}

// Dial opens an authenticated connection to a data or Sentinel port.
func (t *Target) Dial(addr string) (*testkit.Client, error) {
	conn, err := testkit.Dial(addr, replyTimeout)
	if err != nil || t.Password == "" {
		return conn, err
	}
	if _, err := conn.Do("AUTH", t.Password); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// Query sends one command on a new connection. An error reply is returned as an error.
func (t *Target) Query(addr string, args ...string) (testkit.Reply, error) {
	conn, err := t.Dial(addr)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer conn.Close()
	return conn.Do(args...)
}

// connect makes one attempt to connect, starting at a random node.
func (c *Client) connect() (*testkit.Client, error) {
	nodes := c.env.Nodes()
	node := nodes[c.env.IntN(len(nodes))]
	if c.env.Sharded {
		conn, _, err := c.env.follow(node.Data, "EXISTS", c.env.Name)
		return conn, err
	}
	if c.env.Forwarding {
		return c.env.Dial(node.Data)
	}
	addr := c.env.askForMaster(node)
	if addr == "" {
		return nil, errors.New(node.ID + " knows no master")
	}
	return c.env.DialMaster(addr)
}

// DialMaster is like Dial for a data port, but fails unless the node reports itself as the master.
func (t *Target) DialMaster(addr string) (*testkit.Client, error) {
	conn, err := t.Dial(addr)
	if err != nil {
		return nil, err
	}
	// The Sentinel protocol requires this check. A master that steps down later forwards the
	// connection's commands until it closes the connection.
	if role, err := conn.Do("ROLE"); err != nil || string(role.Elems[0].Text) != "master" {
		return nil, errors.Join(errors.New("the reported master has another role"), err, conn.Close())
	}
	return conn, nil
}

// Do sends one command.
func (c *Client) Do(args ...string) Result { return c.Pipeline(args)[0] }

// Pipeline sends commands in a single write and returns one result for each. After an error reply
// or a failure, the client disconnects, so state such as WATCH is lost.
func (c *Client) Pipeline(commands ...[]string) []Result {
	return c.exchange((*testkit.Client).Pipeline, commands)
}

// Overlap is like Pipeline, but pauses between the commands, so that they arrive while earlier ones
// wait for the log, as on a shared connection.
func (c *Client) Overlap(commands ...[]string) []Result { return c.exchange(c.sendApart, commands) }

func (c *Client) sendApart(conn *testkit.Client, commands ...[]string) (replies []testkit.Reply, err error) {
	for _, args := range commands {
		_ = conn.Send(args...) // if this fails, so does Read
		time.Sleep(time.Duration(c.env.IntN(1000)) * time.Microsecond)
	}

	for range commands {
		reply, err := conn.Read()
		if err != nil {
			return replies, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

func (c *Client) exchange(send func(*testkit.Client, ...[]string) ([]testkit.Reply, error), commands [][]string) []Result {
	results := make([]Result, len(commands))
	var replies []testkit.Reply
	var err error
	unanswered := testkit.Rejected
	if c.conn == nil {
		c.conn, err = c.connect()
	}
	start, id := clock.Mono(), ConnID{c.name, c.closed}
	if err == nil {
		unanswered = testkit.Unknown
		replies, err = send(c.conn, commands...)
	}
	for i := range results {
		r := &results[i]
		r.Outcome, r.Start, r.End, r.Conn = unanswered, start, clock.Mono(), id
		text := fmt.Sprint(err)
		if i < len(replies) {
			r.Reply, r.Outcome, text = replies[i], outcomeOf(replies[i]), replies[i].String()
		}
		c.env.Event(c.name, fmt.Sprintf("%.100s -> %.100s (%v)", commandText(commands[i]), text, r.End-start))
		if r.Outcome != testkit.Done {
			c.Close()
		}
	}
	return results
}

// commandText formats a command for the timeline. It omits scripts, which would hide the keys.
func commandText(args []string) string {
	if strings.HasPrefix(args[0], "EVAL") {
		return args[0] + " <script> " + strings.Join(args[2:], " ")
	}
	return strings.Join(args, " ")
}

func outcomeOf(r testkit.Reply) testkit.Outcome {
	switch {
	case r.Type != '-':
		return testkit.Done
	case strings.HasPrefix(string(r.Text), "INDOUBT"):
		return testkit.Unknown
	}
	return testkit.Rejected
}

// Connected reports whether the next command will use the same connection as the previous one.
func (c *Client) Connected() bool { return c.conn != nil }

// Close closes the connection, if there is one. The client remains usable.
func (c *Client) Close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
		c.closed++
	}
}
