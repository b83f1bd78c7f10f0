package migration_test

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// commandGate is a proxy in front of a Redis server. It can hold back one of a cluster's commands,
// so that a test can inject a fault at an exact step of a cutover or a rollback.
type commandGate struct {
	t *testing.T

	mu   sync.Mutex
	next *heldCommand // the command that the gate is waiting for, if any
}

// heldCommand is a command that a gate holds back, or is about to.
type heldCommand struct {
	t                         *testing.T
	sequence                  []string // guarded by the gate's mutex
	arrived, released, closed chan struct{}
}

// open starts forwarding connections to a server, and returns the gate's address.
func (g *commandGate) open(server string) string {
	g.t.Helper()
	l, err := new(net.ListenConfig).Listen(g.t.Context(), "tcp", testkit.Loopback(testkit.Ports(g.t)))
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go g.forward(client, server)
		}
	}()
	return l.Addr().String()
}

// hold makes the gate wait for commands that contain the given strings, in that order, and hold
// back the last of them. Only connections that a cluster has named as its own are considered.
func (g *commandGate) hold(sequence ...string) *heldCommand {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.next = &heldCommand{g.t, sequence, make(chan struct{}), make(chan struct{}), make(chan struct{})}
	return g.next
}

// match returns a heldCommand if the command completes the sequence that the gate is waiting for.
func (g *commandGate) match(command string) (held *heldCommand) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.next != nil && strings.Contains(command, g.next.sequence[0]) {
		if g.next.sequence = g.next.sequence[1:]; len(g.next.sequence) == 0 {
			held, g.next = g.next, nil
		}
	}
	return held
}

func (g *commandGate) forward(client net.Conn, addr string) {
	defer client.Close()
	server, err := new(net.Dialer).DialContext(g.t.Context(), "tcp", addr)
	if err != nil {
		return
	}
	defer server.Close()
	replied := make(chan struct{})
	go func() {
		defer close(replied)
		_, _ = io.Copy(client, server)
		_ = client.Close()
	}()
	held := g.forwardRequests(client, server)
	_ = server.(*net.TCPConn).CloseWrite()
	<-replied
	if held != nil {
		close(held.closed)
	}
}

// forwardRequests returns when either side closes the connection, or after it has forwarded a held
// command. It relies on a cluster sending its short administrative commands one at a time, and
// treats a pipeline as one command.
func (g *commandGate) forwardRequests(client, server net.Conn) (held *heldCommand) {
	buffer, name := make([]byte, 16<<10), ""
	for held == nil {
		n, err := client.Read(buffer)
		if err != nil {
			return nil
		}
		var words []string
		for word := range strings.SplitSeq(string(buffer[:n]), "\r\n") {
			if !strings.HasPrefix(word, "$") {
				words = append(words, word)
			}
		}
		command := strings.Join(words, " ")
		if _, rest, ok := strings.Cut(command, "SETNAME holdfast-"); ok {
			name = rest
		}
		// The replicator polls the offset every second, which must not be mistaken for a drain.
		poll := strings.HasPrefix(name, "peer-") && strings.Contains(command, "INFO replication")
		if name != "" && !poll {
			held = g.match(command)
		}
		if held != nil {
			close(held.arrived)
			select {
			case <-held.released:
			case <-g.t.Context().Done():
				return held
			}
		}
		if _, err := server.Write(buffer[:n]); err != nil {
			break
		}
	}
	return held
}

// await waits until the gate holds the command.
func (c *heldCommand) await() {
	c.t.Helper()
	c.wait(c.arrived, "the command reaches the gate")
}

// deliver sends the command to the server, even if its sender has died, and then closes the
// connection.
func (c *heldCommand) deliver() {
	c.t.Helper()
	close(c.released)
	c.wait(c.closed, "the server closes the connection")
}

func (c *heldCommand) wait(event <-chan struct{}, what string) {
	c.t.Helper()
	select {
	case <-event:
	case <-time.After(harness.Timeout):
		c.t.Fatalf("%s: timed out after %v", what, harness.Timeout)
	}
}
