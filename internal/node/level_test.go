package node

import (
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
)

// If all nodes support the newest apply level, every node soon reaches it.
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
