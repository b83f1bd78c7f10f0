package peernet

import (
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Two cluster IDs conflict only if both are set and they differ, because a bootstrapping node may
// not have an ID yet.
func TestClustersAreCompared(t *testing.T) {
	for _, c := range []struct {
		own, other, kind string
		want             peerconn.Verdict
	}{
		{"C", "C", KindRaft, peerconn.Accepted},
		{"C", "D", KindRaft, peerconn.WrongCluster},
		{"C", "D", KindBootstrap, peerconn.WrongCluster},
		{"C", "", KindProbe, peerconn.NoCluster},
		{"", "C", KindProbe, peerconn.NoCluster},
		{"", "", KindRaft, peerconn.NoCluster},
		{"C", "", KindBootstrap, peerconn.Accepted},
		{"", "C", KindBootstrap, peerconn.Accepted},
		{"", "", KindBootstrap, peerconn.Accepted},
		{"C", "", KindMember, peerconn.Accepted},
		{"", "C", KindMember, peerconn.NoCluster},
		{"C", "D", KindMember, peerconn.WrongCluster},
	} {
		if got := checkClusters(c.own, c.other, c.kind); got != c.want {
			t.Errorf("%q and %q for %s: %v, want %v", c.own, c.other, c.kind, got, c.want)
		}
	}
}
