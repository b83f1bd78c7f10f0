package monitor

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/status"
)

// Only the master knows about problems with the peer, so a replica must report the master's view of
// the ownership state, or admit that it lacks that view.
func TestReplicaReportsOwnershipOfTheMaster(t *testing.T) {
	merged := func(ofMaster *response) *status.Cluster {
		c := &status.Cluster{ReportedBy: "n1", Master: "n2", Nodes: []status.Node{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}}
		merge(c, []*response{nil, ofMaster, {Ownership: &status.Ownership{}}})
		return c
	}
	want := &status.Ownership{Problem: "authentication failed"}
	if c := merged(&response{Ownership: want}); c.Ownership != want || c.MasterUnchecked {
		t.Errorf("got %+v, want the master's state", c)
	}
	deposed := &response{Replica: true, Ownership: &status.Ownership{Peer: status.Peer{Kind: status.PeerCluster}}}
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

// A node lags only while it fails to reach an index that a peer has applied. Being slightly behind
// peers that keep advancing is not lag.
func TestLagGrowsOnlyWithoutProgress(t *testing.T) {
	var l lag
	for i, step := range []struct {
		own, peer uint64
		want      time.Duration
	}{
		{5, 5, 0}, {5, 9, 0}, {9, 12, 0}, {12, 15, 0}, {12, 20, time.Second}, {14, 20, 2 * time.Second}, {15, 20, 0},
	} {
		v := cluster.View{Peers: []cluster.PeerView{{Contact: true, Applied: step.peer}, {Applied: 100}}}
		if got := l.observe(&v, step.own, time.Duration(i)*time.Second); got != step.want {
			t.Errorf("step %d: lag is %v, want %v", i, got, step.want)
		}
	}
}
