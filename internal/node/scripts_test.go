package node

import (
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/store"
)

// The liveness check and the status do not wait for a script that holds the store's lock.
func TestWatchdogDoesNotWaitForAScript(t *testing.T) {
	n := unstarted(t)
	n.controller.Refresh(raftnode.View{})
	n.state.Update(1, 0, func(*store.Tx) {
		n.requests.Begin()
		defer n.requests.End()
		if err := n.status.Alive(soon); err != nil {
			t.Error(err)
		}
		n.status.JSON(t.Context())
	})
}
