package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// statusServer starts a fake node that replies to RAFT STATUS JSON with c.
func statusServer(t *testing.T, c *status.Cluster) (addr string) {
	t.Helper()
	text, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	l := listen(t)
	serveFake(t, l, func(command string) resp.Value {
		if command != "RAFT STATUS JSON" {
			return resp.Err(resp.ErrSyntax)
		}
		return resp.Bulk(text)
	})
	return l.Addr().String()
}

// The status command prints the node's advice, or the raw status with --json. Its exit code is the
// verdict's level.
func TestStatusCommand(t *testing.T) {
	c := &status.Cluster{ID: "c", Quorum: true, ReportedBy: "n1", Verdict: status.Verdict{Level: status.Degraded, Advice: "Start n2."}}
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

// The status command exits with code 2 if the server is unreachable or is not a Holdfast node.
func TestStatusOfUnavailableServer(t *testing.T) {
	l := listen(t)
	addr := l.Addr().String()
	serveFake(t, l, func(string) resp.Value { return resp.Err(resp.Error("ERR unknown command 'RAFT'")) })
	if o := runProgram(t, nil, nil, "status", "--server", addr); o.code != 2 || !strings.Contains(o.stdout, "not a Holdfast node") {
		t.Errorf("got %+v", o)
	}
	_ = l.Close()
	if o := runProgram(t, nil, nil, "status", "--server", addr, "--json"); o.code != 2 || !strings.Contains(o.stdout, `"level":2`) {
		t.Errorf("got %+v", o)
	}
}

// If the queried node is partitioned, the status command looks for a peer that knows the master.
func TestStatusOfPartitionedNode(t *testing.T) {
	well := status.Verdict{Advice: "All is well."}
	other := statusServer(t, &status.Cluster{ID: "c", Quorum: true, ReportedBy: "n2", Master: "n2", Verdict: well})
	foreign := statusServer(t, &status.Cluster{ID: "d", Quorum: true, ReportedBy: "n3", Master: "n3"})
	isolated := statusServer(t, &status.Cluster{
		ID: "c", ReportedBy: "n1", Verdict: status.Verdict{Level: status.NoService, Advice: "NO MASTER"},
		Nodes: []status.Node{{ID: "n1", Responding: true}, {ID: "n3", Address: foreign}, {ID: "n2", Address: other}},
	})
	o := runProgram(t, nil, nil, "status", "--server", isolated)
	if want := "n1 has lost contact with the other nodes; showing another node's view.\nAll is well.\n"; o.code != 0 || !strings.HasPrefix(o.stdout, want) {
		t.Errorf("got %+v, want %q", o, want)
	}
}
