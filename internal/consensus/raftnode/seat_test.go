package raftnode_test

import (
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
)

func (c *testCluster) awaitSeat(m *member) {
	c.t.Helper()
	c.eventually(m.id+" is ready", func() bool { return m.node.View().Ready && m.node.CheckSeat() == nil })
}

// P1, P8: an orchestrator may rebuild a node as soon as the previous one is ready.
func TestRebuildAsSoonAsPreviousNodeIsReady(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, _ := expectingCluster(t)
		c.put("k", "v")

		for _, id := range []string{"n1", "n2", "n3"} {
			c.kill(id)
			c.wipe(id, id)
			c.awaitSeat(c.start(id))
		}
		c.awaitValue(c.leader(), "k", "v")
	})
}

// P8: a replacement gets no vote while the old node runs, so the cluster survives the loss of the
// zone that holds both.
func TestZoneLossDuringReplacement(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, _ := expectingCluster(t)
		c.join("n4", "n1")
		c.awaitSeat(c.start("n4"))
		pause(longOutage)

		c.kill("n3")
		c.kill("n4")
		c.put("k", "v")
		c.awaitValue(c.leader(), "k", "v")
	})
}

// A spare is ready while all voters run. Once one has stopped, it is not ready until it votes.
func TestSpareIsNotReadyWhileVoterIsDown(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, _ := expectingCluster(t)
		spare := c.join("n4", "n1")
		c.awaitSeat(c.start("n4"))

		c.kill("n3")
		pause(testElection)
		c.awaitSeat(spare)
		if got := c.leader().node.View().Voters; !slices.Equal(got, []string{"n1", "n2", "n4"}) {
			t.Errorf("n4 is ready, but the voters are %v", got)
		}
	})
}

// P8: a rebuilt node still votes after a snapshot has replaced its log, even if that snapshot lists
// the same members as its previous one, which predates the rebuild.
func TestRebuiltNodeVotesAfterAnotherSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *raftnode.Config) { cfg.Log.TrailingBytes = 1 })
		id := c.others(c.leader())[0].id
		fallBehind := func() {
			c.kill(id)
			for range 50 {
				c.put("k", "v")
			}
			if err := c.leader().node.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		fallBehind()
		c.wipe(id, id)
		c.awaitSeat(c.start(id))

		fallBehind()
		c.awaitSeat(c.start(id))

		c.kill(c.leader().id)
		c.put("k", "later")
	})
}

// A node that has stopped taking part in Raft is not ready, whatever its last configuration says.
func TestStoppedNodeHasNoSeat(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		m := c.leader()
		c.awaitSeat(m)

		node := m.node
		c.kill(m.id)
		if node.CheckSeat() == nil {
			t.Error("the node still has its seat")
		}
	})
}
