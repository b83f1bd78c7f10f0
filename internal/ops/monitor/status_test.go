package monitor

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/status"
)

// Only the master knows about problems with the peer, so a replica must report the master's view of
// the primacy state, or admit that it lacks that view.
func TestReplicaReportsPrimacyOfTheMaster(t *testing.T) {
	merged := func(ofMaster *response) *status.Cluster {
		c := &status.Cluster{ReportedBy: "n1", Master: "n2", Nodes: []status.Node{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}}
		merge(c, []*response{nil, ofMaster, {Primacy: &status.Primacy{}}})
		return c
	}
	want := &status.Primacy{Problem: "authentication failed"}
	if c := merged(&response{Primacy: want}); c.Primacy != want || c.MasterUnchecked {
		t.Errorf("got %+v, want the master's state", c)
	}
	deposed := &response{Replica: true, Primacy: &status.Primacy{Peer: status.Peer{Kind: status.PeerCluster}}}
	for _, r := range []*response{nil, deposed} {
		if c := merged(r); !c.MasterUnchecked {
			t.Errorf("got %+v, want the master marked as unchecked", c)
		}
	}
}

// A peer that answers pings but not the status query must not pass for healthy.
func TestSilentPeerIsUnchecked(t *testing.T) {
	c := &status.Cluster{ReportedBy: "n1", Nodes: []status.Node{
		{ID: "n1", Responding: true}, {ID: "n2", Responding: true}, {ID: "n3", Responding: true}, {ID: "n4"},
	}}
	merge(c, []*response{nil, nil, {}, nil})
	for _, n := range c.Nodes {
		if n.Unchecked != (n.ID == "n2") {
			t.Errorf("%s: Unchecked is %v", n.ID, n.Unchecked)
		}
	}
}

// A node lags if it takes too long to reach an index that a peer has applied, and for as long as it
// stays that far behind. Being slightly behind peers that keep advancing is not lag.
func TestLagLastsUntilTheNodeKeepsUp(t *testing.T) {
	var l lag
	for i, step := range []struct {
		own, peer uint64
		want      bool
	}{
		{5, 5, false}, {5, 9, false}, {9, 12, false}, {12, 15, false}, // slightly behind
		{12, 20, false}, {13, 30, false}, {14, 40, true}, // too slow
		{15, 50, true}, {30, 60, true}, {50, 70, false}, // reaches one target late, and the next in time
		{50, 70, false}, {50, 70, false}, {50, 70, true}, {70, 70, false}, // stalls, then draws level
	} {
		v := raftnode.View{Peers: []raftnode.PeerView{{Contact: true, Applied: step.peer}, {Applied: 100}}}
		if got := l.observe(&v, step.own, time.Duration(i)*time.Second); got != step.want {
			t.Errorf("step %d: lagging is %t, want %t", i, got, step.want)
		}
	}
}

// A peer with a conflicting log can report an index that the cluster has not reached.
func TestLagIgnoresAPeerThatHasLeft(t *testing.T) {
	var l lag
	v := raftnode.View{Leader: "n1", Peers: []raftnode.PeerView{{ID: "n1", Contact: true, Applied: 5}, {Contact: true, Applied: 100}}}
	l.observe(&v, 5, 0)

	v.Peers[1].Contact = false
	if l.observe(&v, 5, time.Minute) {
		t.Error("a node that is level with the master is lagging")
	}
}
