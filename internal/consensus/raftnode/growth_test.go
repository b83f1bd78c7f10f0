package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// unlistedCluster prepares n1 and the nodes that will join it, without starting them. No node has a
// static peer list. If together is true, n1 does not bootstrap alone.
func unlistedCluster(t *testing.T, together bool, others ...string) *testCluster {
	t.Helper()
	return emptyCluster(t).unlisted(together, others...)
}

func (c *testCluster) unlisted(together bool, others ...string) *testCluster {
	c.t.Helper()
	first := c.add("n1")
	first.cfg.Together, first.cfg.Size = together, 1+len(others)
	for _, id := range others {
		c.add(id).cfg.Discover = func(context.Context) (bootstrap.JoinTarget, error) {
			return bootstrap.JoinTarget{Addrs: []string{first.cfg.Bind}}, nil
		}
	}
	return c
}

// wipe empties a stopped node's directory and gives the node a new ID.
func (c *testCluster) wipe(id, next string) *member {
	c.t.Helper()
	m := c.members[id]
	if err := os.RemoveAll(m.cfg.Dir); err != nil {
		c.t.Fatal(err)
	}
	delete(c.members, id)
	m.id, m.cfg.NodeID = next, next
	c.members[next] = m
	for i := range c.ids {
		if c.ids[i] == id {
			c.ids[i] = next
		}
	}
	return m
}

// A node that is waiting for a second node notices that node's join requests, even if the polling
// interval is long.
func TestSecondNodeIsNoticedWithLongElectionTimeout(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, true, "n2")
		c.tweak = func(cfg *raftnode.Config) { cfg.ElectionTimeout = 8 * time.Second }
		first := c.start("n1")
		pause(500 * time.Millisecond) // each request then arrives just after n1 has polled
		c.start("n2")
		c.eventually("n1 bootstraps", func() bool { return len(first.node.View().Members) > 0 })
	})
}

// P1: a single node's writes are replicated to two nodes that join it. After that, any one node may
// fail, and the nodes can restart without a configured peer list.
func TestSingleNodeGrows(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, false, "n2", "n3")
		c.start("n1")
		c.put("before", "v")
		c.start("n2")
		c.start("n3")
		c.awaitVoters("n1", "n2", "n3")
		for _, m := range c.live() {
			c.awaitValue(m, "before", "v")
		}
		c.kill("n1")
		c.put("after", "v")
		c.kill("n2")
		c.kill("n3")
		for _, id := range []string{"n2", "n3", "n1"} {
			c.members[id].cfg.Discover = nil
			c.start(id)
		}
		c.awaitVoters("n1", "n2", "n3")
		c.awaitValue(c.members["n1"], "after", "v")
	})
}

// Three nodes that start in any order form one cluster, and no node starts alone.
func TestNodesWithoutPeerListFormOneCluster(t *testing.T) {
	t.Parallel()
	for _, order := range [][]string{{"n3", "n2", "n1"}, {"n1", "n2", "n3"}, {"n2", "n1", "n3"}} {
		t.Run(strings.Join(order, ""), func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := unlistedCluster(t, true, "n2", "n3")
				for i, id := range order {
					c.start(id)
					if i == 0 {
						pause(5 * testElection)
					}
					for _, m := range c.live() {
						if v := m.node.View(); i == 0 && (m.node.RaftStarted() || v.Quorum || v.Local.Waiting == "") {
							t.Fatalf("%s alone: %+v", id, v)
						}
					}
				}
				c.awaitVoters("n1", "n2", "n3")
				c.put("k", "v")
				for _, m := range c.live() {
					c.awaitValue(m, "k", "v")
				}
			})
		})
	}
}

// P1, P3: an initial master that loses its disk and restarts with the same configuration rejoins as
// a voter instead of bootstrapping a second cluster. This also holds if it restarts with its old
// ID, as a standalone node does.
func TestWipedInitialMasterRejoins(t *testing.T) {
	t.Parallel()
	for id, together := range map[string]bool{"n4": true, "n1": false} {
		t.Run(id, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := unlistedCluster(t, together, "n2", "n3")
				for _, id := range c.ids {
					c.start(id)
				}
				c.awaitVoters("n1", "n2", "n3")
				c.put("k", "v")
				old := c.leader().node.View().Cluster
				c.kill("n1")
				c.leaderAmong("n2", "n3")
				first := c.wipe("n1", id)
				c.start(id)
				c.eventually("the node is a member again", func() bool {
					if now := first.node.View().Cluster; now != "" && now != old {
						t.Fatalf("the node bootstrapped a second cluster: %s", now)
					}
					return first.node.View().Cluster == old
				})
				c.awaitVoters(slices.Sorted(slices.Values(c.ids))...)
				c.awaitValue(first, "k", "v")
				c.kill("n3")
				c.put("k2", "v")
			})
		})
	}
}

// P3: a wiped initial master waits until a quorum of the other nodes is back, and then rejoins.
func TestWipedInitialMasterWaitsForQuorum(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, true, "n2", "n3")
		for _, id := range c.ids {
			c.start(id)
		}
		c.awaitVoters("n1", "n2", "n3")
		c.put("k", "v")
		for _, id := range c.ids {
			c.kill(id)
		}
		first := c.wipe("n1", "n4")
		c.start("n4")
		pause(5 * testElection)
		if v := first.node.View(); first.node.RaftStarted() || !strings.Contains(v.Local.Waiting, "1 of 3 nodes") {
			t.Fatalf("the wiped node is not waiting for the others: %+v", v)
		}
		c.start("n2")
		c.eventually("the node detects that it was wiped", func() bool {
			return strings.Contains(first.node.View().Local.Waiting, "lists this node's address as a member")
		})
		pause(5 * testElection)
		if first.node.RaftStarted() {
			t.Fatal("the wiped node started Raft without a quorum")
		}
		c.start("n3")
		c.awaitVoters("n2", "n3", "n4")
		c.awaitValue(first, "k", "v")
	})
}

// P1, P3: two wiped nodes do not bootstrap a cluster, however long the third one takes to start.
// Empty read replicas do not stand in for it.
func TestTwoWipedNodesWaitForTheThird(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, true, "n2", "n3").startAll()
		c.awaitVoters("n1", "n2", "n3")
		for _, id := range c.ids {
			c.kill(id)
		}
		first := c.wipe("n1", "n4")
		c.wipe("n2", "n5")
		c.start("n4")
		c.start("n5")
		byReplicaOf, byJoin := c.add("r1"), c.add("r2")
		byReplicaOf.cfg.Discover, byReplicaOf.cfg.ReadReplica = c.members["n5"].cfg.Discover, true
		byJoin.cfg.Join, byJoin.cfg.ReadReplica = []string{first.cfg.Bind}, true
		c.start("r1")
		c.start("r2")
		pause(100 * testElection)
		if v := first.node.View(); v.Cluster != "" || !strings.Contains(v.Local.Waiting, "2 of 3 nodes") {
			t.Fatalf("the wiped nodes are not waiting for the third: %+v", v)
		}
		c.start("n3")
		c.eventually("the node detects that it was wiped", func() bool {
			return strings.Contains(first.node.View().Local.Waiting, "lists this node's address as a member")
		})
	})
}

// A node that joined and then lost its disk comes back with a new ID, which replaces its old ID in
// the membership.
func TestWipedJoinerRejoins(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, true, "n2", "n3")
		for _, id := range c.ids {
			c.start(id)
		}
		c.awaitVoters("n1", "n2", "n3")
		c.put("k", "v")
		c.kill("n2")
		c.put("k2", "v")
		c.wipe("n2", "n5")
		c.start("n5")
		c.awaitVoters("n1", "n3", "n5")
		c.awaitValue(c.members["n5"], "k2", "v")
	})
}

// If the second node is lost before it becomes a voter, the next node to join takes its role.
func TestLostSecondNodeIsReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, true, "n2", "n3")
		c.members["n1"].cfg.Size = 2
		c.start("n1")
		c.start("n2")
		c.eventually("the first node has bootstrapped", func() bool { return c.members["n1"].node.RaftStarted() })
		c.kill("n2")
		if v := c.members["n1"].node.View(); v.Quorum || v.Leader != "" {
			t.Fatalf("n2 was already a voter: %+v", v)
		}
		c.start("n3")
		c.eventually("the cluster has a quorum", func() bool { return c.leader().node.View().Quorum })
		c.put("k", "v")
		c.wipe("n2", "n5")
		c.start("n5")
		c.awaitValue(c.members["n5"], "k", "v")
	})
}

// P3: if a wiped node bootstraps a new cluster while it is unreachable, it stops as soon as the
// master of its old cluster finds it. The node keeps its files. This holds whether it has a new ID
// or its old one.
func TestSecondClusterStopsWhenOriginalReturns(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"n1", "n4"} {
		t.Run(id, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := unlistedCluster(t, false, "n2", "n3")
				for _, id := range c.ids {
					c.start(id)
				}
				c.awaitVoters("n1", "n2", "n3")
				for _, id := range c.ids {
					c.kill(id)
				}
				first := c.wipe("n1", id)
				c.start(id)
				c.eventually("the node has bootstrapped alone", func() bool { return first.node.View().IsLeader })
				c.start("n2")
				c.start("n3")
				first.stopsWith(t, bootstrap.ErrSecondCluster)
				c.leaderAmong("n2", "n3")
				c.kill(id)
				c.start(id)
				first.stopsWith(t, bootstrap.ErrSecondCluster)
				if applied := first.fsm.Applied(); applied > 0 {
					t.Errorf("the node served up to entry %d after restarting", applied)
				}
				c.change("remove the old member", "is not a member", func(ctx context.Context, n *raftnode.Node) error { return n.Membership().Remove(ctx, "n1") })
				c.kill(id)
				c.start(id)
				c.eventually("the node keeps its new cluster", func() bool {
					select {
					case <-first.ended: // a member had not yet learned of the removal
						c.kill(id)
						c.start(id)
					default:
					}
					return first.node.View().IsLeader
				})
			})
		})
	}
}

// P3: a wiped member that bootstrapped alone may have the same ID as its old master, because all
// standalone nodes share a default ID. It still stops when that master finds it.
func TestSecondClusterWithMastersIDStops(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, false, "n2", "n3")
		for _, id := range c.ids {
			c.start(id)
		}
		c.awaitVoters("n1", "n2", "n3")
		for _, id := range c.ids {
			c.kill(id)
		}
		stray := &member{id: "n1", wires: c.wires, cfg: c.members["n2"].cfg}
		stray.cfg.NodeID, stray.cfg.Discover = "n1", nil
		if err := errors.Join(os.RemoveAll(stray.cfg.Dir), stray.start()); err != nil {
			t.Fatal(err)
		}
		defer func() {
			stray.stop()
			<-stray.ended
			_ = stray.node.Close()
		}()
		c.eventually("the node has bootstrapped alone", func() bool { return stray.node.View().IsLeader })
		c.members["n3"].cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
			if addr == stray.cfg.Bind {
				return nil, syscall.EHOSTUNREACH // only the master can reach it
			}
			return c.wires.dial(ctx, "n3", addr)
		}
		c.start("n1")
		c.start("n3")
		c.eventually("n1 is master", func() bool {
			l := c.leaderAmong("n1", "n3")
			return l.id == "n1" || l.node.Transfer(t.Context(), "n1") == nil && c.leaderAmong("n1", "n3").id == "n1"
		})
		stray.stopsWith(t, bootstrap.ErrSecondCluster)
	})
}

// P3: a wiped initial master does not bootstrap a second cluster as long as some member can reach
// it, even if the current master cannot.
func TestWipedInitialMasterWaitsWhileUnreachable(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, false, "n2", "n3")
		var partitioned atomic.Bool
		at := c.members["n1"].cfg.Bind
		for _, id := range []string{"n2", "n3"} {
			m := c.members[id]
			m.cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
				if partitioned.Load() && addr == at && m.node.View().Local.RaftLeader {
					return nil, syscall.EHOSTUNREACH
				}
				return c.wires.dial(ctx, id, addr)
			}
		}
		for _, id := range c.ids {
			c.start(id)
		}
		c.awaitVoters("n1", "n2", "n3")
		old := c.leader().node.View().Cluster
		c.kill("n1")
		c.leaderAmong("n2", "n3")
		partitioned.Store(true)
		first := c.wipe("n1", "n4")
		c.start("n4")
		c.eventually("the node detects that it was wiped", func() bool {
			return strings.Contains(first.node.View().Local.Waiting, "lists this node's address as a member")
		})
		pause(5 * testElection)
		if id := first.node.View().Cluster; id != "" && id != old {
			t.Fatalf("the node bootstrapped a second cluster: %s", id)
		}
		partitioned.Store(false)
		c.awaitVoters("n2", "n3", "n4")
	})
}

// A node that has its own data does not join another cluster, and keeps the data.
func TestNodeWithDataDoesNotJoin(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, false, "n2")
		c.start("n1")
		m := c.members["n2"]
		find := m.cfg.Discover
		m.cfg.Discover = nil
		c.start("n2")
		c.eventually("a write", func() bool { return m.node.Apply([]byte("k=v"), time.Second).Error() == nil })
		c.kill("n2")
		m.cfg.Discover = find
		if err := m.start(); err == nil || !strings.Contains(err.Error(), "has its own data") {
			t.Fatalf("start: got %v, want an error", err)
		}
		m.cfg.Discover = nil
		c.start("n2")
		c.awaitValue(m, "k", "v")
	})
}

// A node without a secret does not open its Raft port, and reports why other nodes cannot join.
func TestNodeWithoutSecretCannotBeJoined(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, false)
		m := c.members["n1"]
		m.cfg.Secret = ""
		c.start("n1")
		c.eventually("the node leads", func() bool { return m.node.View().IsLeader })
		if err := m.node.Membership().Remove(t.Context(), "n2"); m.node.Addr() != nil || err == nil || !strings.Contains(err.Error(), "secret") {
			t.Errorf("%v, %v", m.node.Addr(), err)
		}
		m.cfg.Dir = testkit.MemoryDir(t)
		m.cfg.Discover = func(context.Context) (bootstrap.JoinTarget, error) {
			return bootstrap.JoinTarget{}, errors.New("nobody")
		}
		if _, err := raftnode.Open(m.cfg); err == nil || !strings.Contains(err.Error(), "secret") {
			t.Errorf("joining without a secret: %v", err)
		}
	})
}

// A node is not added if the master cannot reach its Raft port, because it would receive no
// entries. The node reports why it was not added.
func TestUnreachableNodeIsNotAdded(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, false, "n2")
		c.start("n1")
		c.eventually("the node leads", func() bool { return c.members["n1"].node.View().IsLeader })
		c.members["n2"].cfg.Advertise = c.freeAddr()
		c.start("n2")
		c.eventually("the node reports why it waits", func() bool { return strings.Contains(c.members["n2"].node.View().Local.Waiting, "check the firewall") })
		if members := c.members["n1"].node.View().Members; len(members) != 1 {
			t.Errorf("members: %v", members)
		}
	})
}

// A member that is configured to join another cluster stays in its own cluster and logs a warning.
func TestMemberStaysInItsCluster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, false, "n2")
		c.start("n1")
		m := c.start("n2")
		c.awaitVoters("n1", "n2")
		c.kill("n2")
		log := new(testkit.LogBuffer)
		m.cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		m.cfg.Discover = func(context.Context) (bootstrap.JoinTarget, error) {
			return bootstrap.JoinTarget{Addrs: []string{"127.0.0.1:1"}, Cluster: "another"}, nil
		}
		c.start("n2")
		c.awaitVoters("n1", "n2")
		c.eventually("a warning", func() bool { return log.Contains("points to a node of a different cluster") })
	})
}

// P1, P3: despite repeated partitions during bootstrap, three nodes form a single cluster and lose
// no acknowledged writes.
func TestPartitionsDuringBootstrap(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		rng := testkit.Rand(t)
		c := unlistedCluster(t, true, "n2", "n3")
		for _, m := range c.members {
			m.cfg.Advertise = m.cfg.Bind
		}
		for _, id := range c.ids {
			c.start(id)
		}
		var acked []string
		for i := range 10 {
			pick := rng.IntN(len(c.ids))
			c.wires.isolate(c.ids[pick], c.ids[(pick+1)%len(c.ids)])
			if rng.IntN(2) == 0 {
				c.wires.isolate(c.ids[pick], c.ids[(pick+2)%len(c.ids)])
			}
			pause(time.Duration(rng.Int64N(int64(4 * testElection))))
			for _, m := range c.live() {
				if key := fmt.Sprint(m.id, "-", i); m.node.Apply([]byte(key+"=v"), testElection).Error() == nil {
					acked = append(acked, key)
				}
			}
			c.wires.heal()
			pause(time.Duration(rng.Int64N(int64(4 * testElection))))
		}
		c.awaitVoters("n1", "n2", "n3")
		c.put("last", "v")
		for _, m := range c.live() {
			for _, key := range append(acked, "last") {
				c.awaitValue(m, key, "v")
			}
		}
		t.Logf("%d writes were acknowledged during the partitions", len(acked))
	})
}
