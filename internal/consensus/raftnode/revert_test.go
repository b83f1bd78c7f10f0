package raftnode_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/lineage"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
)

// manyElections is long enough for the running nodes to elect a leader if they can.
const manyElections = 30 * testElection

// revertAfterWrite commits k=v on two nodes while the third is down, and then reverts the follower
// to a state before that write. Only the intact node is left running. If newTerm is set, the write
// belongs to a term that the other two nodes will know nothing about, and will therefore reuse.
func (c *testCluster) revertAfterWrite(newTerm bool) (intact, reverted, behind *member) {
	c.t.Helper()
	c.put("k", "old")
	for _, m := range c.live() {
		c.awaitValue(m, "k", "old")
	}

	// Stop the nodes one at a time, so that the term does not change.
	for _, m := range c.others(c.leader()) {
		c.kill(m.id)
		copyDir(c.t, m.cfg.Dir, m.cfg.Dir+".snapshot")
		c.awaitValue(c.start(m.id), "k", "old")
	}

	behind = c.others(c.leader())[0]
	if newTerm {
		behind = c.leader()
	}
	c.kill(behind.id)
	c.put("k", "v")
	intact = c.leader()
	reverted = c.others(intact)[0]
	c.awaitValue(reverted, "k", "v")
	pause(testElection)

	c.kill(reverted.id)
	reverted.wipe(c.t)
	if err := os.Rename(reverted.cfg.Dir+".snapshot", reverted.cfg.Dir); err != nil {
		c.t.Fatal(err)
	}
	c.eventually("the leader steps down", func() bool { return !intact.node.View().Local.RaftLeader })
	return intact, reverted, behind
}

func (c *testCluster) checkNoElection() {
	c.t.Helper()
	pause(manyElections)
	for _, m := range c.live() {
		if m.node.View().Local.RaftLeader {
			c.t.Fatalf("%s was elected", m.id)
		}
	}
}

// P1: a node that a peer knows to have lost entries votes again only after it has caught up.
func TestRevertedNodeDoesNotVote(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		intact, reverted, behind := c.revertAfterWrite(false)

		c.start(reverted.id)
		c.checkNoElection()
		if !reverted.node.Lineage().Reverted() {
			t.Error("the node does not report that it was reverted")
		}

		c.start(behind.id)
		c.put("later", "v")
		c.awaitValue(reverted, "later", "v")
		c.kill(intact.id)
		c.awaitValue(c.leader(), "k", "v")
	})
}

// P1: a restarted node no longer knows who acknowledged an entry, but still protects it.
func TestNoVoteForCandidateWithoutCommittedEntries(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		intact, reverted, behind := c.revertAfterWrite(false)

		c.kill(intact.id)
		intact.cfg.ElectionTimeout = 10 * testElection // the others campaign first
		c.start(intact.id)
		c.start(reverted.id)
		c.start(behind.id)

		for _, m := range c.live() {
			c.awaitValue(m, "k", "v")
		}
	})
}

// P1, P6: if the intact node is outvoted while it is down, it stops and keeps its log. The others
// report the conflict until the node has been rebuilt.
func TestOutvotedNodeKeepsCommittedEntries(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ compact, partition bool }{
		"restarted":                  {},
		"partitioned":                {partition: true},
		"restarted after compaction": {compact: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := startCluster(t, func(cfg *raftnode.Config) { cfg.Log.TrailingBytes = 1 })
				intact, reverted, behind := c.revertAfterWrite(false)
				c.wires.isolate(intact.id, reverted.id, behind.id)
				if !tt.partition {
					c.kill(intact.id)
				}

				c.start(reverted.id)
				c.start(behind.id)
				for i := range 50 {
					c.put("other", fmt.Sprint(i))
				}
				if tt.compact {
					if err := c.leader().node.Snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
				}

				c.wires.heal()
				if !tt.partition {
					c.start(intact.id)
				}
				intact.stopsWith(t, lineage.ErrLostWrites)
				c.kill(intact.id)
				c.start(intact.id).stopsWith(t, lineage.ErrLostWrites)
				c.kill(intact.id)

				for _, m := range c.live() {
					c.kill(m.id)
					c.start(m.id)
				}
				c.awaitConflicts(intact.id)

				intact.wipe(t)
				c.start(intact.id)
				c.awaitVoters(c.ids...)
				c.awaitConflicts()
			})
		})
	}
}

// P1: removing a node before its conflict is known is not a choice of history. The node does not
// discard its data to fill the vacancy, and the conflict is reported until it is dismissed.
func TestRemovedWitnessIsStillReported(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, _ := expectingCluster(t)
		intact, reverted, behind := c.revertAfterWrite(false)
		c.kill(intact.id)
		c.start(reverted.id)
		c.start(behind.id)
		c.change("remove", "not a member", func(ctx context.Context, n *raftnode.Node) error { return n.Membership().Remove(ctx, intact.id) })
		pause(testElection)

		c.start(intact.id).stopsWith(t, lineage.ErrLostWrites)
		c.kill(intact.id)
		c.awaitConflicts(intact.id)

		if !c.leader().node.Lineage().Dismiss(t.Context(), intact.id) {
			t.Error("Dismiss found no conflict")
		}
		c.start(intact.id).stopsWith(t, lineage.ErrLostWrites)
		c.kill(intact.id)
		c.awaitConflicts()
	})
}

func (c *testCluster) awaitConflicts(ids ...string) {
	c.t.Helper()
	for _, m := range c.live() {
		c.eventually(fmt.Sprintf("%s conflicts with %v", m.id, ids), func() bool {
			return slices.Equal(m.node.Lineage().Conflicts(), ids)
		})
	}
}

// P6: a reverted node has forgotten its vote, so two leaders can use the same term and indexes for
// different entries. Raft cannot tell those entries apart.
func TestReusedTermIsAConflict(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		intact, reverted, behind := c.revertAfterWrite(true)
		c.kill(intact.id)

		c.start(reverted.id)
		c.start(behind.id)
		c.put("k", "other")

		c.start(intact.id).stopsWith(t, lineage.ErrLostWrites)
		c.kill(intact.id)
		c.put("k", "still writable")
		c.awaitConflicts(intact.id)
	})
}

// P6: a node may learn only later that its entries of a reused term are committed, for example
// after a power failure. Its history agrees with everyone's until then.
func TestReusedTermIsAConflictOnceApplied(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		intact, reverted, behind := c.revertAfterWrite(true)
		c.kill(intact.id)

		c.start(reverted.id)
		c.start(behind.id)
		c.put("k", "other")
		c.kill(reverted.id)
		c.kill(behind.id)
		if err := os.Remove(filepath.Join(behind.cfg.Dir, datadir.LineageFile)); err != nil {
			t.Fatal(err)
		}

		c.start(intact.id)
		c.start(behind.id)
		c.eventually("the replicas agree or report a conflict", func() bool {
			return behind.fsm.get("k") == "v" || len(intact.node.Lineage().Conflicts()) > 0
		})
	})
}

// P1, P8: if a voter loses its disk before a rebuilt node has been promoted, the two nodes that
// have the data restore the quorum.
func TestLearnerTakesOverFromWipedVoter(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := startCluster(t, nil)
				c.put("k", "v")
				leader := c.leader()
				learner, lost := c.others(leader)[0], c.others(leader)[1]
				if role == "leader" {
					lost = leader
				}

				c.kill(learner.id)
				learner.wipe(t)
				c.awaitValue(c.start(learner.id), "k", "v")

				// A voter that is merely down keeps its seat.
				c.kill(lost.id)
				c.checkNoElection()

				lost.wipe(t)
				c.start(lost.id)
				c.awaitVoters(c.ids...)
				c.awaitValue(lost, "k", "v")
			})
		})
	}
}
