package node

import (
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
)

// A cluster whose nodes all support the newest level soon has it, on every node.
func TestLevelIsRaisedWhenAllSupportIt(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	testkit.Eventually(t, soon, "the newest level", func() error {
		for _, m := range all {
			if got := m.info()["raft_apply_level"]; got != fmt.Sprint(raftfsm.Level) {
				return fmt.Errorf("%s has level %s", m.cfg.NodeID, got)
			}
		}
		return nil
	})
}
