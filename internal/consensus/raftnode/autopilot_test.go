package raftnode_test

import (
	"context"
	"os"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// longOutage is three times as long as a voter must be unreachable to count as dead.
const longOutage = 240 * testElection

// expectingCluster starts three nodes. The returned value stands for the expected-voters setting.
func expectingCluster(t *testing.T) (*testCluster, *atomic.Int32) {
	t.Helper()
	expected := new(atomic.Int32)
	expected.Store(3)
	return startCluster(t, func(cfg *raftnode.Config) {
		cfg.ExpectedVoters = func() int { return int(expected.Load()) }
	}), expected
}

func (c *testCluster) growToFive() {
	c.t.Helper()
	for _, id := range []string{"n4", "n5"} {
		c.join(id, "n1")
		c.start(id)
	}
	c.awaitVoters("n1", "n2", "n3", "n4", "n5")
}

// An unreachable voter stays a member until another node has replaced it. It does not come back
// afterward.
func TestDeadVoterIsRemovedOnceReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, _ := expectingCluster(t)
		c.put("k", "v")
		c.kill("n3")
		pause(longOutage)
		if !hasMember(c.leader().node, "n3") {
			t.Fatal("n3 was removed only because it was unreachable")
		}
		n4 := c.join("n4", "n1")
		c.start("n4")
		c.awaitVoters("n1", "n2", "n4")
		c.awaitValue(n4, "k", "v")
		c.start("n3").stopsWith(t, roster.ErrRemoved)
	})
}

// Stopped nodes are removed when fewer voters are expected, and rejoin when more are.
func TestMembershipFollowsExpectedVoters(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, expected := expectingCluster(t)
		expected.Store(5)
		c.growToFive()
		expected.Store(3)
		pause(longOutage)
		c.awaitVoters("n1", "n2", "n3", "n4", "n5") // running nodes are never removed
		c.kill("n4")
		c.kill("n5")
		c.awaitVoters("n1", "n2", "n3")
		c.put("k", "v")

		expected.Store(4)
		n4 := c.start("n4")
		n4.stopsWith(t, bootstrap.ErrRejoin)
		c.kill("n4")
		if err := datadir.Discard(n4.cfg.Dir, nil); err != nil {
			t.Fatal(err)
		}
		c.start("n4")
		c.awaitVoters("n1", "n2", "n3", "n4")
		c.awaitValue(n4, "k", "v")
		c.start("n5").stopsWith(t, roster.ErrRemoved)
	})
}

// P3: nodes that have discarded their data rejoin their cluster, even if their peer list names only
// each other.
func TestRemovedNodesDoNotBootstrap(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		n4 := c.join("n4", "n1")
		c.start("n4")
		c.awaitVoters("n1", "n2", "n3", "n4")
		c.eventually("n4 leads", func() bool {
			l := c.leader()
			return l == n4 || l.node.Transfer(t.Context(), "n4") == nil && c.leader() == n4
		})
		old := []string{"n1", "n2", "n3"}
		for _, id := range old {
			c.change("remove", "not a member", func(ctx context.Context, n *raftnode.Node) error { return n.Membership().Remove(ctx, id) })
			c.kill(id)
			if err := datadir.Discard(c.members[id].cfg.Dir, []datadir.Peer{{ID: "n4", Addr: n4.cfg.Bind}}); err != nil {
				t.Fatal(err)
			}
		}
		for _, id := range old {
			c.start(id)
		}
		for _, m := range c.live() {
			c.awaitValue(m, "k", "v")
		}
	})
}

// A removed node keeps its data if it could not rejoin with its configured secret.
func TestRemovedNodeWithOutdatedSecretKeepsItsData(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, _ := expectingCluster(t)
		c.changeSecret("current")
		c.awaitSecret("current")
		gone := c.others(c.leader())[0]
		c.kill(gone.id)
		c.change("remove", "not a member", func(ctx context.Context, n *raftnode.Node) error { return n.Membership().Remove(ctx, gone.id) })
		c.start(gone.id).stopsWith(t, roster.ErrRemoved)
		if !gone.node.SecretDiffers() {
			t.Error("the node does not report its secret")
		}
	})
}

// A read replica is not promoted, even after it has lost its disk, and not removed while it is
// down.
func TestReadReplicaStaysANonvoter(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, expected := expectingCluster(t)
		expected.Store(4) // a seat is vacant
		c.put("k", "v")
		n4 := c.join("n4", "n1")
		n4.cfg.ReadReplica = true
		check := func() {
			t.Helper()
			pause(longOutage)
			if v := c.leaderAmong("n1", "n2", "n3").node.View(); len(v.Voters) != 3 || len(v.Members) != 4 {
				t.Fatalf("members: %v", v.Members)
			}
		}
		for range 2 {
			c.wipe("n4", "n4")
			c.awaitValue(c.start("n4"), "k", "v")
			c.awaitSeat(n4)
			check()
			c.kill("n4")
			check()
		}
		n4.cfg.ReadReplica = false
		c.start("n4")
		c.awaitVoters("n1", "n2", "n3", "n4")
	})
}

// P1, P3: two nodes that were removed while they were down still count five voters. They cannot
// elect a leader with the vote of a member that has lost its disk and is copying the log again.
func TestRemovedNodesCannotElectALeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.growToFive()
		for _, id := range []string{"n4", "n5"} {
			c.put(id, "v")
			c.awaitValue(c.members[id], id, "v")
		}
		c.kill("n4")
		c.kill("n5")
		for _, id := range []string{"n4", "n5"} {
			c.change("remove", "not a member", func(ctx context.Context, n *raftnode.Node) error { return n.Membership().Remove(ctx, id) })
		}
		c.kill("n3")
		wiped := c.members["n3"]
		if err := os.RemoveAll(wiped.cfg.Dir); err != nil {
			t.Fatal(err)
		}
		c.start("n3")
		c.eventually("n3 has joined", wiped.node.RaftStarted)
		for _, id := range []string{"n3", "n1", "n2"} {
			c.kill(id)
		}
		if err := raftnode.EmptyLog(wiped.cfg.Dir); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"n3", "n4", "n5"} {
			c.start(id)
		}
		for range 40 {
			pause(testElection)
			for _, m := range c.live() {
				if m.node.View().Local.RaftLeader {
					t.Fatalf("%s was elected", m.id)
				}
			}
		}
	})
}
