package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// statusServer is a server that answers c to the question for the status.
func statusServer(t *testing.T, c *status.Cluster) (addr string) {
	t.Helper()
	text, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	l := listening(t)
	answering(t, l, func(command string) resp.Value {
		if command != "RAFT STATUS JSON" {
			return resp.Err(resp.ErrSyntax)
		}
		return resp.Bulk(text)
	})
	return l.Addr().String()
}

// status prints the advice of the node and returns its level as the exit code. With --json it prints
// what the node has answered.
func TestStatusCommand(t *testing.T) {
	c := &status.Cluster{ID: "c", Quorum: true, Seen: "n1", Verdict: status.Verdict{Level: status.Degraded, Advice: "Start n2."}}
	addr := statusServer(t, c)
	if o := runProgram(t, nil, nil, "status", "--server", addr); o.code != 1 || !strings.HasPrefix(o.stdout, "Start n2.\n") {
		t.Errorf("got %+v", o)
	}
	o := runProgram(t, nil, nil, "status", "--json", "--server", addr)
	var got status.Cluster
	if err := json.Unmarshal([]byte(o.stdout), &got); err != nil || o.code != 1 || got.Verdict != c.Verdict {
		t.Errorf("got %+v, %v", o, err)
	}
	if o := runProgram(t, nil, nil, "status", "--help"); o.code != exitOK || !strings.Contains(o.stdout, "--watch") || !strings.Contains(o.stdout, "--cacert") {
		t.Errorf("got %+v", o)
	}
	if o := runProgram(t, nil, nil, "status", "now"); o.code != exitUsage || !strings.Contains(o.stderr, "only flags") {
		t.Errorf("got %+v", o)
	}
}

// A server that does not answer, or is something else, means that there is no service.
func TestStatusOfOtherServers(t *testing.T) {
	l := listening(t)
	addr := l.Addr().String()
	answering(t, l, func(string) resp.Value { return resp.Err(resp.Error("ERR unknown command 'RAFT'")) })
	if o := runProgram(t, nil, nil, "status", "--server", addr); o.code != 2 || !strings.Contains(o.stdout, "it is no node of Holdfast") {
		t.Errorf("got %+v", o)
	}
	_ = l.Close()
	if o := runProgram(t, nil, nil, "status", "--server", addr, "--json"); o.code != 2 || !strings.Contains(o.stdout, `"level":2`) {
		t.Errorf("got %+v", o)
	}
}

// A node that is cut off knows no master. The others, whom it names, may have one.
func TestStatusOfANodeThatIsCutOff(t *testing.T) {
	well := status.Verdict{Advice: "All is well."}
	other := statusServer(t, &status.Cluster{ID: "c", Quorum: true, Seen: "n2", Master: "n2", Verdict: well})
	foreign := statusServer(t, &status.Cluster{ID: "d", Quorum: true, Seen: "n3", Master: "n3"})
	cut := statusServer(t, &status.Cluster{
		ID: "c", Seen: "n1", Verdict: status.Verdict{Level: status.NoService, Advice: "NO MASTER"},
		Nodes: []status.Node{{ID: "n1", Answers: true}, {ID: "n3", Address: foreign}, {ID: "n2", Address: other}},
	})
	o := runProgram(t, nil, nil, "status", "--server", cut)
	if want := "n1, which you asked, has lost contact with the others.\nAll is well.\n"; o.code != 0 || !strings.HasPrefix(o.stdout, want) {
		t.Errorf("got %+v, want %q", o, want)
	}
}
