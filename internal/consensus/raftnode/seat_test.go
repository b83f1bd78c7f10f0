package raftnode_test

import (
	"slices"
	"testing"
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
