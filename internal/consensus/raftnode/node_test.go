package raftnode_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// With either log store, three empty nodes bootstrap a cluster, agree on a leader, and replicate
// writes.
func TestThreeNodesBootstrapElectAndReplicate(t *testing.T) {
	t.Parallel()
	for _, store := range []string{raftnode.LogStoreWAL, raftnode.LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := startCluster(t, func(cfg *raftnode.Config) { cfg.Log.Store = store })
				c.put("k", "v")
				for _, m := range c.live() {
					c.awaitValue(m, "k", "v")
					c.eventually(m.id+" reports the leader and its peers' records and indexes", func() bool {
						l, v := c.leader(), m.node.View()
						for _, p := range v.Peers {
							if string(p.Info) != "info of "+p.ID || !p.Contact || p.Applied == 0 || m == l && p.Acked == 0 {
								return false
							}
						}
						return v.Leader == l.id && v.Ready && v.Quorum && len(v.Voters) == 3 && v.IsLeader == (m == l)
					})
				}
			})
		})
	}
}

// A leader knows whether it was elected in a handover or after a failure.
func TestViewReportsHandover(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		old := c.leader()
		if old.node.View().Local.Transferred {
			t.Error("the first leader reports a handover")
		}
		to := c.others(old)[0]
		if err := old.node.HandOver(to.id); err != nil {
			t.Fatal(err)
		}
		if l := c.leader(); l != to || !l.node.View().Local.Transferred {
			t.Fatalf("leader is %s, transferred = %t", l.id, l.node.View().Local.Transferred)
		}
		c.kill(to.id)
		if l := c.leader(); l.node.View().Local.Transferred {
			t.Errorf("%s reports a handover after the leader failed", l.id)
		}
	})
}

// After the leader fails, the newly elected leader has every acknowledged write, and the old leader
// returns as a follower.
func TestFailoverKeepsAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		for round := range rounds(2, 3) {
			c.put(fmt.Sprint("k", round), "v")
			old := c.leader()
			c.kill(old.id)
			l := c.leader()
			for i := range round + 1 {
				if got := l.fsm.get(fmt.Sprint("k", i)); got != "v" {
					t.Fatalf("k%d is %q on the new leader", i, got)
				}
			}
			c.put(fmt.Sprint("after", round), "v")
			back := c.start(old.id)
			c.awaitValue(back, fmt.Sprint("after", round), "v")
			c.eventually("the old leader is ready", func() bool { return back.node.View().Ready })
		}
	})
}

// All data survives if the nodes are stopped and then restarted in a different order.
func TestFullRestartKeepsData(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		id := c.leader().node.View().Cluster
		for _, n := range c.ids {
			c.kill(n)
		}
		for _, n := range []string{"n3", "n1", "n2"} {
			c.start(n)
		}
		l := c.leader()
		c.awaitValue(l, "k", "v")
		if got := l.node.View().Cluster; got != id || id == "" {
			t.Errorf("cluster %q became %q", id, got)
		}
	})
}

// A restarted node is not ready until it has caught up with the master, and then stays ready.
func TestNodeIsReadyOnceItHasCaughtUp(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		m := c.others(l)[0]
		c.kill(m.id)
		for i := range 50 {
			c.put(fmt.Sprint("k", i), "v")
		}
		m = c.start(m.id)
		c.eventually("ready", func() bool {
			if !m.node.View().Ready {
				return false
			}
			if got := m.fsm.get("k49"); got != "v" {
				t.Errorf("ready without the last write: %q", got)
			}
			return true
		})
		c.kill(l.id)
		c.leader()
		if !m.node.View().Ready {
			t.Error("node is no longer ready")
		}
	})
}

// An isolated leader stops claiming leadership. A node that has lost its quorum stops reporting a
// master within two election timeouts.
func TestMinorityReportsNoMaster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		old := c.leader()
		rest := c.others(old)
		c.wires.isolate(old.id, rest[0].id, rest[1].id)
		c.eventually("the old leader steps down", func() bool {
			v := old.node.View()
			return !v.IsLeader && v.Leader == "" && !v.Quorum
		})
		for _, m := range rest {
			c.eventually(m.id+" reports the new leader", func() bool {
				return m.node.View().Leader == c.leaderAmong(rest[0].id, rest[1].id).id
			})
		}
		if v := old.node.View(); v.Leader != "" || v.IsLeader {
			t.Errorf("view of the isolated node: %+v", v)
		}
		c.put("k", "v")
		c.wires.heal()
		c.awaitValue(old, "k", "v")
		c.eventually("the old leader reports the current one", func() bool { return old.node.View().Leader == c.leader().id })
	})
}

// A leader that can send but not receive steps down, because it can neither commit entries nor
// confirm its leadership.
func TestLeaderThatCannotReceiveStepsDown(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		old := c.leader()
		rest := c.others(old)
		for _, m := range rest {
			c.wires.hold(m.id, old.id)
		}
		c.eventually("the leader steps down", func() bool { return !old.node.View().IsLeader })
		if err := confirm(old, 100*time.Millisecond); err == nil {
			t.Error("a leader that receives nothing was confirmed")
		}
		l := c.leaderAmong(rest[0].id, rest[1].id)
		c.wires.heal()
		c.eventually("all nodes report the same master", func() bool {
			for _, m := range c.live() {
				if v := m.node.View(); v.Leader == "" || v.Leader != l.node.View().Leader {
					return false
				}
			}
			return true
		})
	})
}

// Replication resumes promptly even after an outage that made Raft back off for several seconds.
func TestAppendsResumeAfterOutage(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		m := c.others(c.leader())[0]
		c.kill(m.id)
		for i := range 12 { // each failed append doubles Raft's backoff
			c.put(fmt.Sprint("k", i), "v")
			pause(testElection / 2)
		}
		m = c.start(m.id)
		start := time.NewTimer(2 * time.Second)
		defer start.Stop()
		for m.fsm.get("k11") != "v" {
			select {
			case <-start.C:
				t.Fatal("no entries two seconds after the restart")
			case <-time.After(5 * time.Millisecond):
			}
		}
	})
}

// If a node comes back with a new address, its peers reach it at that address, and the leader
// commits the address to the configuration.
func TestNodeIsReachedAtItsNewAddress(t *testing.T) {
	t.Parallel()
	if testkit.RaceEnabled {
		t.Skip("benign data race in raft v1.7.3: updateLastAppended reads a peer's ID without the lock that guards address changes")
	}
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		m := c.others(c.leader())[0]
		c.kill(m.id)
		m.cfg.Bind = c.freeAddr()
		m.cfg.Advertise = m.cfg.Bind
		c.start(m.id)
		c.put("k2", "v")
		c.awaitValue(m, "k2", "v")
		c.eventually("the configuration has the new address", func() bool {
			return c.leader().node.RaftAddress(m.id) == m.cfg.Advertise
		})
		// The node still replicates while the others restart.
		for _, o := range c.others(m) {
			c.kill(o.id)
			c.start(o.id)
			c.put("k3-"+o.id, "v")
			c.awaitValue(m, "k3-"+o.id, "v")
		}
	})
}

// A cluster also bootstraps, replicates and fails over with real sockets and the system clock.
func TestClusterOverTCP(t *testing.T) {
	t.Parallel()
	c := tcpCluster(t).listed(func(cfg *raftnode.Config) { cfg.Clock = clock.System{} }).startAll()
	c.put("k", "v")
	c.kill(c.leader().id)
	c.put("after", "v")
	for _, m := range c.live() {
		c.awaitValue(m, "k", "v")
	}
}
