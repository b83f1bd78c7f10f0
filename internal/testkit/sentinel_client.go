package testkit

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// Outcome describes whether a command was executed, as far as the client can tell.
type Outcome int

// Possible outcomes of a command.
const (
	Done     Outcome = iota // executed, or failed with an ordinary command error
	Rejected                // definitely not executed
	Unknown                 // may have been executed, or may be executed later
)

// sentinelTimeout is the timeout for each Sentinel query.
const sentinelTimeout = 200 * time.Millisecond

// SentinelClient discovers the master through the Sentinel ports, as client libraries do. It
// reports the Outcome of each command and never retries. It is not safe for concurrent use.
type SentinelClient struct {
	sentinels []string
	timeout   time.Duration // per command
	next      int           // index of the Sentinel to query first
	conn      *Client       // nil when not connected
	addr      string        // remote address of conn
}

// NewSentinelClient returns a client for the cluster with the given Sentinel addresses. The timeout
// applies to each command.
func NewSentinelClient(sentinels []string, timeout time.Duration) *SentinelClient {
	return &SentinelClient{sentinels: sentinels, timeout: timeout}
}

// Close closes the connection, if there is one.
func (f *SentinelClient) Close() {
	if f.conn != nil {
		_ = f.conn.Close()
		f.conn = nil
	}
}

// Connected reports whether the client has an open connection. If the server has closed the
// connection, Connected discards it, as libraries that monitor idle connections do. A command sent
// on such a connection would have an unknown outcome.
func (f *SentinelClient) Connected() bool {
	if f.conn != nil && f.conn.PeerClosed() {
		f.Close()
	}
	return f.conn != nil
}

// Addr returns the address to which the last command was sent.
func (f *SentinelClient) Addr() string { return f.addr }

// Connect discovers the master, connects to it and verifies its ROLE. It does nothing if the client
// is already connected.
func (f *SentinelClient) Connect() error {
	if f.conn != nil {
		return nil
	}
	addr, err := f.discover()
	if err != nil {
		return err
	}
	conn, err := Dial(addr, f.timeout)
	if err != nil {
		return err
	}
	role, err := conn.Do("ROLE")
	if err == nil && (len(role.Elems) == 0 || string(role.Elems[0].Text) != "master") {
		err = fmt.Errorf("%s is not a master: ROLE returned %v", addr, role)
	}
	if err != nil {
		_ = conn.Close()
		return err
	}
	f.conn, f.addr = conn, addr
	return nil
}

// discover queries the Sentinels in turn, starting with the one that last responded.
func (f *SentinelClient) discover() (string, error) {
	var last error
	for range f.sentinels {
		addr, err := QuerySentinel(f.sentinels[f.next])
		if err == nil {
			return addr, nil
		}
		last = err
		f.next = (f.next + 1) % len(f.sentinels)
	}
	return "", fmt.Errorf("no Sentinel returned a master address: %w", last)
}

// QuerySentinel returns the master address reported by a Sentinel port.
func QuerySentinel(sentinel string) (string, error) {
	c, err := Dial(sentinel, sentinelTimeout)
	if err != nil {
		return "", err
	}
	defer c.Close()
	r, err := c.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", MasterName)
	if err != nil {
		return "", err
	}
	if len(r.Elems) != 2 {
		return "", fmt.Errorf("got %v, want a master address", r)
	}
	return net.JoinHostPort(string(r.Elems[0].Text), string(r.Elems[1].Text)), nil
}

// Do sends a command to the master, connecting first if necessary. Error replies are returned as
// errors. After a rejection such as READONLY, Do closes the connection so that the next call
// rediscovers the master.
func (f *SentinelClient) Do(args ...string) (Reply, Outcome, error) {
	if err := f.Connect(); err != nil {
		return Reply{}, Rejected, err
	}
	r, err := f.conn.Do(args...)
	if err == nil {
		return r, Done, nil
	}
	var reply ReplyError
	if !errors.As(err, &reply) {
		f.Close()
		return r, Unknown, err
	}
	outcome := OutcomeOf(reply)
	if outcome != Done {
		f.Close()
	}
	return r, outcome, err
}

// OutcomeOf classifies an error reply. Errors caused by the node's state, such as READONLY, mean
// that the command was rejected.
func OutcomeOf(err ReplyError) Outcome {
	code, _, _ := strings.Cut(string(err), " ")
	switch code {
	case "INDOUBT":
		return Unknown
	case "READONLY", "LOADING", "MASTERDOWN", "CLUSTERDOWN", "TRYAGAIN", "NOREPLICAS":
		return Rejected
	}
	return Done
}
