package monitor

import (
	"testing"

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
	if c := merged(nil); !c.MasterUnchecked {
		t.Errorf("got %+v, want the master marked as unchecked", c)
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
