package node

import (
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P5: a waiter whose client is gone is removed promptly, even if its node failed to remove it when
// the client disconnected, so no element is lost. Waiters whose clients are still connected remain.
func TestOrphanedWaitersAreRemoved(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	master := waitMaster(t, all...)
	var left []store.WaitID
	for _, m := range all { // the master and the forwarding replicas
		if err := m.dial().Send("BLPOP", "k", "0"); err != nil {
			t.Fatal(err)
		}
		id := store.WaitID{Process: m.node.processID(), Seq: 1 << 40}
		left = append(left, id)
		b := command.NewBatch()
		b.Requests = []command.Request{{Wait: id, Call: command.Call{
			Spec: master.node.table.ByName("blpop"), Args: [][]byte{[]byte("BLPOP"), []byte("k"), []byte("0")},
		}}}
		master.node.proposer.Submit(b)
		if <-b.Done(); b.Requests[0].Outcome != command.Waiting {
			t.Fatalf("BLPOP did not block: %v", b.Requests[0].Reply)
		}
	}
	testkit.Eventually(t, soon, "only waiters with clients remain", func() error {
		ids := master.node.state.WaitIDs()
		none := !slices.ContainsFunc(ids, func(id store.WaitID) bool { return slices.Contains(left, id) })
		return testkit.Check(none && len(ids) == len(all), "waiters: %v", ids)
	})
}
