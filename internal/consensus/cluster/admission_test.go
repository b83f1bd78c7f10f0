package cluster

import (
	"errors"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

func TestForeignMajorityCountsOnlyCurrentMembers(t *testing.T) {
	n2, n3, n4, newN2 := &peer{id: "n2"}, &peer{id: "n3"}, &peer{id: "n4"}, &peer{id: "n2"}
	a := newAdmission()
	for _, step := range []struct {
		name    string
		from    *peer
		members []*peer
		want    error
	}{
		{"one of three nodes", n2, []*peer{n2, n3}, nil},
		{"the sender was removed", n2, nil, nil},
		{"the earlier sender was removed", n3, []*peer{n3, n4}, nil},
		{"the earlier sender's ID was reused", n3, []*peer{newN2, n3}, nil},
		{"two of three nodes", n4, []*peer{n3, n4}, ErrForeignCluster},
	} {
		r := &peerconn.RejectedError{Verdict: peerconn.WrongCluster, Cluster: "other"}
		if got := a.rejected(step.from, r, step.members); !errors.Is(got, step.want) {
			t.Errorf("%s: got %v, want %v", step.name, got, step.want)
		}
	}
}
