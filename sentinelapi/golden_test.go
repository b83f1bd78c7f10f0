package sentinelapi_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit/decode"
	"github.com/holdfast/holdfast/sentinelapi"
)

// exchange is one command and its reply as recorded from a real Sentinel.
type exchange struct {
	state   string
	proto   int
	command string
	reply   string
}

func recorded(t *testing.T) []exchange {
	t.Helper()
	text, err := os.ReadFile("testdata/redis-sentinel-7.0.15.txt")
	if err != nil {
		t.Fatal(err)
	}
	var list []exchange
	lines := slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
		return line == "" || strings.HasPrefix(line, "#")
	})
	for pair := range slices.Chunk(lines, 2) {
		var e exchange
		parts := strings.SplitN(pair[0], " ", 3)
		e.state, e.command = parts[0], parts[2]
		if e.proto, err = strconv.Atoi(parts[1]); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(pair[1]), &e.reply); err != nil {
			t.Fatal(err)
		}
		list = append(list, e)
	}
	return list
}

// setup returns n1's view of the cluster from which the replies were recorded. All nodes are
// healthy, and n1 is the master.
func setup() sentinelapi.View {
	v := sentinelapi.View{
		Name: "mymaster", Names: []string{"mymaster"}, Self: "n1", Master: "n1", MasterKnown: true,
		Quorum: 1, DownAfter: 1000, FailoverTimeout: 10_000,
	}
	for i := range 3 {
		v.Nodes = append(v.Nodes, sentinelapi.Node{
			ID:       fmt.Sprintf("n%d", i+1),
			RunID:    strings.Repeat(strconv.Itoa(i+1), 40),
			Data:     sentinelapi.Addr{Host: "127.0.0.1", Port: 17101 + i},
			Sentinel: sentinelapi.Addr{Host: "127.0.0.1", Port: 17201 + i},
			LinkUp:   true,
			Priority: 100,
		})
	}
	return v
}

// inState returns the view for one of the cluster states named in the recording.
func inState(state string) sentinelapi.View {
	v := setup()
	switch state {
	case "one-node-down":
		v.Nodes[2].Down = true
	case "master-down":
		v.Nodes[1].Down, v.Nodes[2].Down = true, true
		v.MasterKnown = false
	}
	return v
}

// source is a Source that always returns the same view.
type source sentinelapi.View

func (s source) View() sentinelapi.View { return sentinelapi.View(s) }

// Failover fails in a single-node cluster.
func (s source) Failover() error {
	if len(s.Nodes) < 2 {
		return resp.ErrNoGoodReplica
	}
	return nil
}

// conn is a connection that records whether it was closed.
type conn struct {
	command.Conn
	closed, untrusted bool
}

func (c *conn) Trusted() bool { return !c.untrusted }

func (c *conn) CloseUnanswered() { c.closed = true }

// ask executes a command line against a view.
func ask(t *testing.T, v sentinelapi.View, line string) (resp.Value, *conn) {
	t.Helper()
	c := &conn{}
	return run(t, source(v), newMemory(), c, line), c
}

// run executes a command line, in which "" denotes an empty argument.
func run(t *testing.T, src sentinelapi.Source, settings sentinelapi.Settings, c command.Conn, line string) resp.Value {
	t.Helper()
	table, err := command.Join(sentinelapi.Commands(src, settings))
	if err != nil {
		t.Fatal(err)
	}
	var args [][]byte
	for word := range strings.FieldsSeq(line) {
		args = append(args, []byte(strings.Trim(word, `"`)))
	}
	spec, err := table.Lookup(args)
	if err != nil {
		return resp.Err(err)
	}
	return spec.Do.Local(c, args)
}

// The fields and value patterns that vary between runs.
var (
	ages = []string{
		"link-pending-commands", "last-ping-sent", "last-ok-ping-reply", "last-ping-reply", "s-down-time", "o-down-time",
		"info-refresh", "role-reported-time", "last-hello-message", "slave-repl-offset",
	}
	digits   = regexp.MustCompile(`^[0-9]+$`)
	identity = regexp.MustCompile(`^[0-9a-f]{40}$`)
)

// shape renders a reply with its types. It replaces ages and IDs with placeholders and sorts the
// instances.
func shape(v resp.Value) string {
	var parts []string
	elems := v.Elems()
	for i, e := range elems {
		text := shape(e)
		if i%2 == 1 && slices.Contains(ages, string(elems[i-1].Bytes())) && e.Kind() == resp.KindBulk && digits.Match(e.Bytes()) {
			text = "<age>"
		}
		parts = append(parts, text)
	}
	switch {
	case identity.Match(v.Bytes()):
		return fmt.Sprintf("%d:<id>", v.Kind())
	case len(elems) == 0:
		return fmt.Sprintf("%d:%q", v.Kind(), v.Bytes())
	case elems[0].Kind() == resp.KindArray || elems[0].Kind() == resp.KindMap:
		slices.Sort(parts)
	}
	return fmt.Sprintf("%d[%s]", v.Kind(), strings.Join(parts, " "))
}

// Replies match those of a real Sentinel in field names, order, types and all values except ages
// and IDs.
func TestRepliesMatchSentinel(t *testing.T) {
	for _, e := range recorded(t) {
		v := inState(e.state)
		want, _, err := decode.Reply([]byte(e.reply))
		if err != nil {
			t.Fatalf("%q: %v", e.reply, err)
		}
		var text []byte
		if e.command == "info sentinel" {
			text = resp.BulkString(sentinelapi.InfoSection(v)).Append(nil, e.proto)
		} else {
			reply, _ := ask(t, v, e.command)
			text = reply.Append(nil, e.proto)
		}
		got, _, err := decode.Reply(text)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if shape(got) != shape(want) {
			t.Errorf("%s, RESP%d, %s:\n%s, want\n%s", e.state, e.proto, e.command, shape(got), shape(want))
		}
	}
}
