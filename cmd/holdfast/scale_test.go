package main

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// clusterOf returns the status that node a reports. Each character of states describes a node,
// starting with a: v for a healthy voter, d for one that is down, u for one that has only just
// stopped responding, b for one that is behind, n for a learner that is joining, s for a spare,
// and r for a read replica.
func clusterOf(states string) *status.Cluster {
	c := &status.Cluster{ID: "cluster", ReportedBy: "a", Settings: status.Settings{ExpectedVoters: 3}}
	for i, state := range states {
		c.Nodes = append(c.Nodes, status.Node{
			ID: string('a' + rune(i)), Votes: !strings.ContainsRune("nsr", state), ReadReplica: state == 'r',
			Responding: state != 'd', Ready: !strings.ContainsRune("bn", state), Unchecked: state == 'u',
		})
	}
	return c
}

func TestScaleRemovesOnlyNodesThatCanBeSpared(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ states, remove, want string }{
		{"vvvvv", "de", "d e"},
		{"vvvdn", "de", "d e"},
		{"vvvvv", "ae", "e a"},
		{"vvvv", "de", "d"},
		{"vdd", "de", ""},
		{"vdvvv", "de", "b is not healthy"},
		{"vuvvv", "de", "b is not healthy"},
		{"vvbvv", "de", "c is not healthy"},
		{"vvvs", "c", "c"},
		{"vvvr", "c", "only 2 of 3 voters"},
		{"vnvvv", "de", "only 2 of 3 voters"},
	} {
		ids, err := scaling{3, strings.Split(c.remove, "")}.surplus(clusterOf(c.states))
		if err == nil && strings.Join(ids, " ") != c.want || err != nil && (c.want == "" || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("removing %s from %s: got %q, %v, want %q", c.remove, c.states, ids, err, c.want)
		}
	}
}

// A cluster without a master could not execute CONFIG SET, but must not block a Helm upgrade that
// leaves its size unchanged.
func TestScaleSendsOnlyMissingChanges(t *testing.T) {
	t.Parallel()
	report, err := json.Marshal(clusterOf("vdd"))
	if err != nil {
		t.Fatal(err)
	}
	l := listen(t)
	received := serveFake(t, l, func(command string) resp.Value {
		if command == "RAFT STATUS JSON" {
			return resp.Bulk(report)
		}
		return resp.OK
	})
	for voters, want := range map[string]bool{"3": false, "5": true} {
		o := runProgram(t, nil, nil, "scale", voters, "--remove=d,e", "--server", l.Addr().String())
		if got := received(); o.code != exitOK || slices.Contains(got, "CONFIG SET expected-voters "+voters) != want {
			t.Errorf("scale %s: %+v, sent %q", voters, o, got)
		}
	}
	_ = l.Close()
	if o := runProgram(t, nil, nil, "scale", "3", "--if-reachable", "--server", l.Addr().String()); o.code != exitOK {
		t.Errorf("--if-reachable without a server: %+v", o)
	}
}

func TestFailedScaleRestoresExpectedVoters(t *testing.T) {
	t.Parallel()
	var expected atomic.Int64
	expected.Store(5)
	l := listen(t)
	received := serveFake(t, l, func(command string) resp.Value {
		if value, ok := strings.CutPrefix(command, "CONFIG SET expected-voters "); ok {
			n, _ := strconv.Atoi(value)
			expected.Store(int64(n))
		}
		if strings.HasPrefix(command, "RAFT REMOVE") {
			return resp.Err(resp.Error("ERR no quorum"))
		}
		c := clusterOf("vvvvv")
		c.Settings.ExpectedVoters = int(expected.Load())
		report, _ := json.Marshal(c)
		return resp.Bulk(report)
	})
	o := runProgram(t, nil, nil, "scale", "3", "--remove=d,e", "--server", l.Addr().String())
	if o.code != exitFailed || !slices.Contains(received(), "CONFIG SET expected-voters 3") || expected.Load() != 5 {
		t.Errorf("%+v, and expected-voters is %d", o, expected.Load())
	}
}
