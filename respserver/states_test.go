package respserver_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/respserver"
)

// connState is a state that a connection can be in when it is closed.
type connState struct {
	enter   func(t *testing.T, r *testServer, p *peer)
	leave   func(r *testServer) // releases the closed connection from its wait; may be nil
	answers []string            // replies expected before EOF
	unread  bool                // the client does not read its replies
	setUp   func(r *testServer) // runs before connecting
}

func states() map[string]connState {
	return map[string]connState{
		"idle":           {enter: func(*testing.T, *testServer, *peer) {}},
		"half a command": {enter: func(_ *testing.T, _ *testServer, p *peer) { p.sendBytes([]byte("*2\r\n$3\r\nGET\r\n$5\r\nab")) }},
		"a transaction": {enter: func(_ *testing.T, _ *testServer, p *peer) {
			p.send("WATCH a", "MULTI", "SET a 1")
			p.wantAll("OK", "OK", "QUEUED")
		}},
		"subscribed": {enter: func(_ *testing.T, _ *testServer, p *peer) {
			p.send("SUBSCRIBE a b", "PSUBSCRIBE c*")
			p.wantAll("[subscribe a :1]", "[subscribe b :2]", "[psubscribe c* :3]")
		}},
		"silent": {enter: func(_ *testing.T, _ *testServer, p *peer) {
			p.send("CLIENT REPLY OFF", "SET a 1")
		}},
		"blocked": {
			setUp: func(r *testServer) { r.node.twoReplicas(0) },
			enter: func(t *testing.T, r *testServer, p *peer) {
				t.Helper()
				p.send("SET a 1", "WAIT 2 0", "SET a 2")
				p.wantAll("OK")
				eventually(t, "the client is blocked", func() bool { return r.Stats().Blocked == 1 })
			},
		},
		"waiting for the log": {
			enter: func(t *testing.T, r *testServer, p *peer) {
				t.Helper()
				r.node.setHold(true)
				p.send("SET a 1", "GET a", "KEYS *", "SET a 2")
				r.node.awaitHeld(t)
			},
			leave: func(r *testServer) {
				r.node.setHold(false)
				r.node.release(command.InDoubt)
			},
		},
		"reading nothing": {
			enter: func(t *testing.T, r *testServer, p *peer) {
				t.Helper()
				p.want("SET a "+strings.Repeat("v", 1<<20), "OK")
				p.sendBytes(bytes.Repeat(encode("GET a"), 400))
				eventually(t, "much output is pending", func() bool { return r.Stats().Buffers.Pending > 8<<20 })
			},
			unread: true,
		},
	}
}

// In every connection state and for every way of closing, in-flight commands are answered, later
// ones are not executed, and the connection is cleaned up promptly.
func TestConnectionsCloseInEveryState(t *testing.T) {
	t.Parallel()
	closers := map[string]func(r *testServer, other *peer, id string){
		"CLIENT KILL ID": func(_ *testServer, other *peer, id string) { other.want("CLIENT KILL ID "+id, ":1") },
		"CLIENT KILL TYPE": func(_ *testServer, other *peer, _ string) {
			other.do("CLIENT KILL TYPE normal")
			other.do("CLIENT KILL TYPE pubsub")
		},
		"CloseClients": func(r *testServer, _ *peer, _ string) { r.CloseClients() },
		"the peer":     nil,
	}
	for what, s := range states() {
		for clientID, closes := range closers {
			t.Run(what+"/"+clientID, func(t *testing.T) {
				t.Parallel()
				r := start(t)
				if s.setUp != nil {
					s.setUp(r)
				}
				p := r.dial(t)
				id := strings.TrimPrefix(p.do("CLIENT ID"), ":")
				other := r.dial(t)
				other.want("PING", "PONG")
				s.enter(t, r, p)
				if closes == nil {
					_ = p.conn.Close()
				} else {
					closes(r, other, id)
				}
				if s.leave != nil {
					s.leave(r)
				}
				if closes != nil && !s.unread {
					p.wantAll(s.answers...)
					p.wantClosed()
				}
				eventually(t, "the connection is cleaned up", func() bool {
					st := r.Stats()
					return st.Connected <= 1 && st.Blocked == 0 && st.PubSub == 0 && st.Buffers.Pending == 0
				})
				after := r.dial(t)
				if got := after.do("GET a"); got == "2" {
					t.Error("a command was executed after the close")
				}
			})
		}
	}
}

// Repeated CLIENT UNBLOCK calls do not change the order or number of a client's replies.
func TestWakingKeepsRepliesInOrder(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.twoReplicas(0)
	p, waker := r.dial(t), r.dial(t)
	id := strings.TrimPrefix(p.do("CLIENT ID"), ":")
	const rounds = 50
	go func() {
		for i := range rounds {
			p.send("INCR n", "WAIT 2 3", fmt.Sprintf("ECHO %d", i))
		}
	}()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range rounds {
			p.wantAll(":" + fmt.Sprint(i+1))
			if got := formatReply(p.read()); got != ":0" && !strings.HasPrefix(got, "!UNBLOCKED client unblocked") {
				t.Errorf("WAIT: %s", got)
			}
			p.wantAll(fmt.Sprint(i))
		}
	}()
	for woken := 0; ; woken++ {
		select {
		case <-done:
			return
		default:
		}
		waker.do("CLIENT UNBLOCK " + id + []string{"", " ERROR", " TIMEOUT"}[woken%3])
	}
}

// A closed connection frees its slot, whatever its state. Lowering maxclients does not disconnect
// existing clients.
func TestClosedConnectionsFreeTheirSlots(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.Runtime.MaxClients = 3 })
	r.node.twoReplicas(0)
	for range 5 {
		a, b, c := r.dial(t), r.dial(t), r.dial(t)
		a.want("SET a 1", "OK")
		a.send("WAIT 2 0")
		b.want("SUBSCRIBE a", "[subscribe a :1]")
		c.want("MULTI", "OK")
		over := r.dial(t)
		over.wantAll("!ERR max number of clients reached")
		over.wantClosed()
		for _, p := range []*peer{a, b, c} {
			_ = p.conn.Close()
		}
		eventually(t, "all connection slots are free", func() bool { return r.Stats().Connected == 0 })
	}
	p := r.dial(t)
	p.want("PING", "PONG")
	r.Reconfigure(respserver.RuntimeConfig{MaxClients: 1})
	over := r.dial(t)
	over.wantAll("!ERR max number of clients reached")
	p.want("PING", "PONG")
}
