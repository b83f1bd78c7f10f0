package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/testkit"
)

// grown prepares nodes without a list of others: n1, and others that join the node at its address.
// None is started. Together says that n1 does not begin alone.
func grown(t *testing.T, together bool, others ...string) *trio {
	t.Helper()
	c := nobody(t)
	first := c.unlisted("n1")
	first.cfg.Together = together
	for _, id := range others {
		c.unlisted(id).cfg.Find = func(context.Context) (cluster.Place, error) {
			return cluster.Place{Addrs: []string{first.cfg.Bind}}, nil
		}
	}
	return c
}

func (c *trio) unlisted(id string) *member {
	c.t.Helper()
	m := &member{id: id, cfg: cluster.Config{
		NodeID: id, Dir: filepath.Join(c.dir, id), Bind: freeAddr(c.t),
		Secret: "open sesame", ElectionTimeout: c.election, Logger: testLogger(c.t, id),
	}}
	c.members[id], c.ids = m, append(c.ids, id)
	return m
}

// wipe empties the directory of a node that does not run. The node then draws a new id.
func (c *trio) wipe(id, next string) *member {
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

// P1: what a lone node has acknowledged is on all three after two others have joined it. Each of
// them may then be lost, and a restart needs no setting that names the others.
func TestLoneNodeGrows(t *testing.T) {
	t.Parallel()
	c := grown(t, false, "n2", "n3")
	c.start("n1")
	c.put("before", "v")
	c.start("n2")
	c.start("n3")
	c.votes("n1", "n2", "n3")
	for _, m := range c.live() {
		c.sees(m, "before", "v")
	}
	c.kill("n1")
	c.put("after", "v")
	c.kill("n2")
	c.kill("n3")
	for _, id := range []string{"n2", "n3", "n1"} {
		c.members[id].cfg.Find = nil
		c.start(id)
	}
	c.votes("n1", "n2", "n3")
	c.sees(c.members["n1"], "after", "v")
}

// Three nodes that start in any order, some time apart, are one cluster. Nothing is served before
// two of them are there.
func TestNodesWithoutAListBecomeOneCluster(t *testing.T) {
	t.Parallel()
	for _, order := range [][]string{{"n3", "n2", "n1"}, {"n1", "n2", "n3"}, {"n2", "n1", "n3"}}[:rounds(2, 3)] {
		t.Run(strings.Join(order, ""), func(t *testing.T) {
			t.Parallel()
			c := grown(t, true, "n2", "n3")
			for i, id := range order {
				c.start(id)
				if i == 0 {
					pause(5 * testElection)
				}
				for _, m := range c.live() {
					if v := m.node.View(); i == 0 && (m.node.Formed() || v.Quorum || v.Waiting == "") {
						t.Fatalf("%s alone: %+v", id, v)
					}
				}
			}
			c.votes("n1", "n2", "n3")
			c.put("k", "v")
			for _, m := range c.live() {
				c.sees(m, "k", "v")
			}
		})
	}
}

// P1, P3: a first master that has lost its disk, and comes back with the same settings, forms no
// second cluster. It comes back through the others, and counts again. A lone node has the same id as
// before.
func TestWipedFirstMasterComesBackThroughTheOthers(t *testing.T) {
	t.Parallel()
	for id, together := range map[string]bool{"n4": true, "n1": false} {
		t.Run(id, func(t *testing.T) {
			t.Parallel()
			c := grown(t, together, "n2", "n3")
			for _, id := range c.ids {
				c.start(id)
			}
			c.votes("n1", "n2", "n3")
			c.put("k", "v")
			old := c.leader().node.View().Cluster
			c.kill("n1")
			c.leaderAmong("n2", "n3")
			first := c.wipe("n1", id)
			c.start(id)
			c.eventually("it is a member again", func() bool {
				if now := first.node.View().Cluster; now != "" && now != old {
					t.Fatalf("a second cluster: %s", now)
				}
				return first.node.View().Cluster == old
			})
			c.votes(slices.Sorted(slices.Values(c.ids))...)
			c.sees(first, "k", "v")
			c.kill("n3")
			c.put("k2", "v")
		})
	}
}

// P3: a wiped first master waits while the others are down, even if one of them is back, and comes
// in when a majority is.
func TestWipedFirstMasterWaitsForAMajority(t *testing.T) {
	t.Parallel()
	c := grown(t, true, "n2", "n3")
	for _, id := range c.ids {
		c.start(id)
	}
	c.votes("n1", "n2", "n3")
	c.put("k", "v")
	for _, id := range c.ids {
		c.kill(id)
	}
	first := c.wipe("n1", "n4")
	c.start("n4")
	pause(5 * testElection)
	if v := first.node.View(); first.node.Formed() || !strings.Contains(v.Waiting, "second node") {
		t.Fatalf("alone: %+v", v)
	}
	c.start("n2")
	c.eventually("it knows that it was wiped", func() bool { return strings.Contains(first.node.View().Waiting, "has a member at this node's address") })
	pause(5 * testElection)
	if first.node.Formed() {
		t.Fatal("it formed a cluster with one other node")
	}
	c.start("n3")
	c.votes("n2", "n3", "n4")
	c.sees(first, "k", "v")
}

// A joined node that has lost its disk and its id gets its place back.
func TestWipedJoinerGetsItsPlaceBack(t *testing.T) {
	t.Parallel()
	c := grown(t, true, "n2", "n3")
	for _, id := range c.ids {
		c.start(id)
	}
	c.votes("n1", "n2", "n3")
	c.put("k", "v")
	c.kill("n2")
	c.put("k2", "v")
	c.wipe("n2", "n5")
	c.start("n5")
	c.votes("n1", "n3", "n5")
	c.sees(c.members["n5"], "k2", "v")
}

// A second node that has asked and is gone for good does not hold up the first one: the next node
// takes its part.
func TestSecondNodeThatIsLostIsReplacedByTheNext(t *testing.T) {
	t.Parallel()
	c := grown(t, true, "n2", "n3")
	c.start("n1")
	c.start("n2")
	c.eventually("the first has begun", func() bool { return c.members["n1"].node.Formed() })
	c.kill("n2")
	if v := c.members["n1"].node.View(); v.Quorum || v.Leader != "" {
		t.Skipf("n2 had its vote already: %+v", v)
	}
	c.start("n3")
	c.eventually("the two serve", func() bool { return c.leader().node.View().Quorum })
	c.put("k", "v")
	c.wipe("n2", "n5")
	c.start("n5")
	c.sees(c.members["n5"], "k", "v")
}

// P3: a lone node that has begun anew, because no other one could reach it, stops when the master of
// its old cluster finds it. It keeps its files. Its id may be the one that it had before.
func TestSecondClusterStopsWhenTheFirstOneIsBack(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"n1", "n4"} {
		t.Run(id, func(t *testing.T) {
			t.Parallel()
			c := grown(t, false, "n2", "n3")
			for _, id := range c.ids {
				c.start(id)
			}
			c.votes("n1", "n2", "n3")
			for _, id := range c.ids {
				c.kill(id)
			}
			first := c.wipe("n1", id)
			c.start(id)
			c.eventually("it has begun alone", func() bool { return first.node.View().IsLeader })
			c.start("n2")
			c.start("n3")
			first.stopsWith(t, cluster.ErrSecondCluster)
			c.leaderAmong("n2", "n3")
			c.kill(id)
			c.start(id)
			first.stopsWith(t, cluster.ErrSecondCluster)
			if applied := first.fsm.Applied(); applied > 0 {
				t.Errorf("after its next start it has served, up to entry %d", applied)
			}
			c.change("the old place is given up", "is no member", func(ctx context.Context, n *cluster.Node) error { return n.Membership().Remove(ctx, "n1") })
			c.kill(id)
			c.start(id)
			c.eventually("it keeps what it has", func() bool {
				select {
				case <-first.ended: // a member had not heard yet that the old place is given up
					c.kill(id)
					c.start(id)
				default:
				}
				return first.node.View().IsLeader
			})
		})
	}
}

// P3: a member that has lost its disk, and has begun anew alone, can have drawn the id of its old
// master, because each lone node is called the same. It stops when that master finds it.
func TestSecondClusterWithTheIDOfTheMasterStops(t *testing.T) {
	t.Parallel()
	c := grown(t, false, "n2", "n3")
	for _, id := range c.ids {
		c.start(id)
	}
	c.votes("n1", "n2", "n3")
	for _, id := range c.ids {
		c.kill(id)
	}
	stray := &member{id: "n1", cfg: c.members["n2"].cfg}
	stray.cfg.NodeID, stray.cfg.Find = "n1", nil
	if err := errors.Join(os.RemoveAll(stray.cfg.Dir), stray.start()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		stray.stop()
		<-stray.ended
		_ = stray.node.Close()
	}()
	c.eventually("it has begun alone", func() bool { return stray.node.View().IsLeader })
	c.members["n3"].cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == stray.cfg.Bind {
			return nil, syscall.EHOSTUNREACH // only the master finds it
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	c.start("n1")
	c.start("n3")
	c.eventually("n1 is master", func() bool {
		l := c.leaderAmong("n1", "n3")
		return l.id == "n1" || l.node.Transfer(t.Context(), "n1") == nil && c.leaderAmong("n1", "n3").id == "n1"
	})
	stray.stopsWith(t, cluster.ErrSecondCluster)
}

// P3: a wiped first master forms no second cluster while the master of its old one cannot reach it,
// although another member can.
func TestWipedFirstMasterWaitsForAMasterThatCannotReachIt(t *testing.T) {
	t.Parallel()
	c := grown(t, false, "n2", "n3")
	var cut atomic.Bool
	at := c.members["n1"].cfg.Bind
	for _, id := range []string{"n2", "n3"} {
		m := c.members[id]
		m.cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if cut.Load() && addr == at && m.node.View().RaftLeader {
				return nil, syscall.EHOSTUNREACH
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		}
	}
	for _, id := range c.ids {
		c.start(id)
	}
	c.votes("n1", "n2", "n3")
	old := c.leader().node.View().Cluster
	c.kill("n1")
	c.leaderAmong("n2", "n3")
	cut.Store(true)
	first := c.wipe("n1", "n4")
	c.start("n4")
	c.eventually("it knows that it was wiped", func() bool { return strings.Contains(first.node.View().Waiting, "has a member at this node's address") })
	pause(5 * testElection)
	if id := first.node.View().Cluster; id != "" && id != old {
		t.Fatalf("a second cluster: %s", id)
	}
	cut.Store(false)
	c.votes("n2", "n3", "n4")
}

// A node with data of its own does not join another cluster, and loses nothing.
func TestNodeWithDataDoesNotJoin(t *testing.T) {
	t.Parallel()
	c := grown(t, false, "n2")
	c.start("n1")
	m := c.members["n2"]
	find := m.cfg.Find
	m.cfg.Find = nil
	c.start("n2")
	c.eventually("a write", func() bool { return m.node.Apply([]byte("k=v"), time.Second).Error() == nil })
	c.kill("n2")
	m.cfg.Find = find
	if err := m.start(); err == nil || !strings.Contains(err.Error(), "data of its own") {
		t.Fatalf("it starts: %v", err)
	}
	m.cfg.Find = nil
	c.start("n2")
	c.sees(m, "k", "v")
}

// A node without a secret has no raft port, and tells nodes that want to join.
func TestNodeWithoutASecretCannotBeEntered(t *testing.T) {
	t.Parallel()
	c := grown(t, false)
	m := c.members["n1"]
	m.cfg.Secret = ""
	c.start("n1")
	c.eventually("it serves", func() bool { return m.node.View().IsLeader })
	if err := m.node.Membership().Add(t.Context(), "n2", "127.0.0.1:1"); m.node.Addr() != nil || err == nil || !strings.Contains(err.Error(), "secret") {
		t.Errorf("%v, %v", m.node.Addr(), err)
	}
	m.cfg.Dir = testkit.MemoryDir(t)
	m.cfg.Find = func(context.Context) (cluster.Place, error) { return cluster.Place{}, errors.New("nobody") }
	if _, err := cluster.Open(m.cfg); err == nil || !strings.Contains(err.Error(), "secret") {
		t.Errorf("it joins without one: %v", err)
	}
}

// A node whose raft port the master cannot reach is not added, and says why: it would get no entry of
// the log.
func TestUnreachableNodeIsNotAdded(t *testing.T) {
	t.Parallel()
	c := grown(t, false, "n2")
	c.start("n1")
	c.eventually("it serves", func() bool { return c.members["n1"].node.View().IsLeader })
	c.members["n2"].cfg.Announce = freeAddr(t)
	c.start("n2")
	c.eventually("it says why it waits", func() bool { return strings.Contains(c.members["n2"].node.View().Waiting, "open in the firewall") })
	if members := c.members["n1"].node.View().Members; len(members) != 1 {
		t.Errorf("the members are %v", members)
	}
}

// A member whose settings name another cluster stays in its own, and says so.
func TestMemberStaysInItsCluster(t *testing.T) {
	t.Parallel()
	c := grown(t, false, "n2")
	c.start("n1")
	m := c.start("n2")
	c.votes("n1", "n2")
	c.kill("n2")
	log := new(logText)
	m.cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	m.cfg.Find = func(context.Context) (cluster.Place, error) {
		return cluster.Place{Addrs: []string{"127.0.0.1:1"}, Cluster: "another"}, nil
	}
	c.start("n2")
	c.votes("n1", "n2")
	c.eventually("it says so", func() bool { return log.has("names a node of another cluster") })
}

// P1, P3: the network between three nodes fails again and again while they become a cluster. In the
// end they are one, and have everything that was acknowledged.
func TestPartitionsWhileAClusterForms(t *testing.T) {
	t.Parallel()
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	draw := rand.New(rand.NewPCG(seed, 0))
	c := grown(t, true, "n2", "n3")
	var peers []cluster.Peer
	for _, id := range c.ids {
		peers = append(peers, cluster.Peer{ID: id, Addr: c.members[id].cfg.Bind})
	}
	for _, m := range c.members {
		m.cfg.Announce, m.cfg.Dial = m.cfg.Bind, c.wires.dialer(m.id, peers)
	}
	for _, id := range c.ids {
		c.start(id)
	}
	var acked []string
	for i := range rounds(5, 10) {
		cut := draw.IntN(len(c.ids))
		c.wires.isolate(c.ids[cut], c.ids[(cut+1)%len(c.ids)])
		if draw.IntN(2) == 0 {
			c.wires.isolate(c.ids[cut], c.ids[(cut+2)%len(c.ids)])
		}
		pause(time.Duration(draw.Int64N(int64(4 * testElection))))
		for _, m := range c.live() {
			if key := fmt.Sprint(m.id, "-", i); m.node.Apply([]byte(key+"=v"), testElection).Error() == nil {
				acked = append(acked, key)
			}
		}
		c.wires.heal()
		pause(time.Duration(draw.Int64N(int64(4 * testElection))))
	}
	c.votes("n1", "n2", "n3")
	c.put("last", "v")
	for _, m := range c.live() {
		for _, key := range append(acked, "last") {
			c.sees(m, key, "v")
		}
	}
	t.Logf("%d writes were acknowledged on the way", len(acked))
}
