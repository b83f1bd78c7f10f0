package peernet

import (
	"errors"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

func TestForeignMajorityCountsOnlyCurrentMembers(t *testing.T) {
	n2, n3, n4, newN2 := &roster.Peer{ID: "n2"}, &roster.Peer{ID: "n3"}, &roster.Peer{ID: "n4"}, &roster.Peer{ID: "n2"}
	a := newAdmission()
	for _, step := range []struct {
		name    string
		from    *roster.Peer
		members []*roster.Peer
		want    error
	}{
		{"one of three nodes", n2, []*roster.Peer{n2, n3}, nil},
		{"the sender was removed", n2, nil, nil},
		{"the earlier sender was removed", n3, []*roster.Peer{n3, n4}, nil},
		{"the earlier sender's ID was reused", n3, []*roster.Peer{newN2, n3}, nil},
		{"two of three nodes", n4, []*roster.Peer{n3, n4}, ErrForeignCluster},
	} {
		r := &peerconn.RejectedError{Verdict: peerconn.WrongCluster, Cluster: "other"}
		if got := a.rejected(step.from, r, step.members); !errors.Is(got, step.want) {
			t.Errorf("%s: got %v, want %v", step.name, got, step.want)
		}
	}
}
