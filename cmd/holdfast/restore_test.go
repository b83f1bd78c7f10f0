package main

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/raftfsm"
)

// Send uses several connections and returns the replies in the order of the commands. It fails if a
// connection is closed early, and reconnects on the next call.
func TestRestoreClientReturnsEveryReply(t *testing.T) {
	l := listen(t)
	serveFake(t, l, func(command string) resp.Value {
		key, found := strings.CutPrefix(command, "RESTORE ")
		switch {
		case !found:
			return masterReply(command, "")
		case key == "30":
			runtime.Goexit() // closes the connection
		}
		return resp.BulkString(key)
	})
	var commands []raftfsm.KeyCommand
	for i := range 31 {
		commands = append(commands, raftfsm.KeyCommand{DB: i / 7, Args: [][]byte{[]byte("RESTORE"), []byte(strconv.Itoa(i))}})
	}
	c := &restoreClient{master: &writer{known: []string{l.Addr().String()}}}
	defer c.close()
	if replies, err := c.Send(t.Context(), commands); err == nil || replies != nil {
		t.Errorf("closed connection: got %d replies, %v", len(replies), err)
	}
	replies, err := c.Send(t.Context(), commands[:30])
	if err != nil || len(replies) != 30 || len(c.pool) < 2 {
		t.Fatalf("got %d replies on %d connections, %v", len(replies), len(c.pool), err)
	}
	for i, reply := range replies {
		if got := string(reply.Bytes()); got != strconv.Itoa(i) {
			t.Errorf("reply %d is %q", i, got)
		}
	}
}
