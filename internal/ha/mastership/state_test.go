package mastership_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/ha/mastership"
)

// P8: after a handover, commands go to the successor even if this node's view of the cluster has
// not caught up. Submitting them locally would fail with READONLY.
func TestCommandsAreForwardedToTheSuccessor(t *testing.T) {
	s := mastership.State{Self: "n1", Successor: mastership.Successor{ID: "n2", Term: 4}}
	for _, c := range []struct {
		name, leader string
		term         uint64
		want         string
	}{
		{"the view is stale", "n1", 3, "n2"},
		{"the successor is concealed", "", 4, "n2"},
		{"the successor is announced", "n2", 4, "n2"},
		{"a later election is in progress", "", 5, ""},
		{"another node won it", "n3", 5, "n3"},
		{"this node won it", "n1", 5, "n1"},
	} {
		if got := s.ForwardTarget(c.leader, c.term); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
