package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/testkit"
)

// A joining node is added as a nonvoter, catches up and is promoted automatically. After two nodes
// have joined, the cluster tolerates two failures.
func TestJoinerIsAddedAndPromoted(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		n4 := c.join("n4", "n2")
		c.start("n4")
		c.awaitVoters("n1", "n2", "n3", "n4")
		c.awaitValue(n4, "k", "v")
		c.join("n5", "n4")
		c.start("n5")
		c.awaitVoters("n1", "n2", "n3", "n4", "n5")
		l := c.leader()
		rest := c.others(l)
		c.kill(l.id)
		c.kill(rest[0].id)
		c.put("k2", "v")
		for _, m := range c.live() {
			c.awaitValue(m, "k2", "v")
			c.eventually("three of five nodes form a quorum", func() bool { return m.node.View().Quorum })
		}
	})
}

// After a restart, a node that joined the cluster reads its peer list from its data directory, so
// the seed nodes no longer need to exist.
func TestJoinerRestartsWithoutSeedNodes(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		n4 := c.join("n4", "n1")
		c.start("n4")
		c.awaitVoters("n1", "n2", "n3", "n4")
		c.kill("n4")
		c.kill("n1")
		c.start("n4") // three of four nodes form a quorum
		c.put("k2", "v")
		c.awaitValue(n4, "k2", "v")
	})
}

// Three nodes are replaced one at a time by nodes with new IDs and addresses. No data is lost, the
// old nodes stop with ErrRemoved, and the new ones run without them.
func TestEveryNodeIsReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("first", "v")
		for i := 1; i <= 3; i++ {
			old, with := fmt.Sprintf("n%d", i), fmt.Sprintf("n%d", i+3)
			c.join(with, fmt.Sprintf("n%d", i+1), fmt.Sprintf("n%d", i+2))
			c.start(with)
			c.eventually(with+" is a voter", func() bool { return slices.Contains(c.leader().node.View().Voters, with) })
			gone := c.members[old]
			c.change("replace "+old, "is not a member", func(ctx context.Context, n *raftnode.Node) error {
				err := n.Membership().Remove(ctx, old)
				if err != nil && !hasMember(n, old) {
					return nil // the removed leader cannot see the outcome
				}
				return err
			})
			c.put(with, "v")
			gone.stopsWith(t, roster.ErrRemoved)
			c.kill(old)
		}
		c.awaitVoters("n4", "n5", "n6")
		for _, m := range c.live() {
			for _, k := range []string{"first", "n4", "n5", "n6"} {
				c.awaitValue(m, k, "v")
			}
		}
		c.kill("n5")
		c.put("last", "v")
	})
}

func hasMember(n *raftnode.Node, id string) bool {
	for _, m := range n.Members() {
		if m.ID == id {
			return true
		}
	}
	return false
}

// A node that was removed while it was down stops every time it is started. Once its directory is
// emptied, the node rejoins.
func TestNodeRemovedWhileDownStops(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		gone := c.others(c.leader())[0]
		c.kill(gone.id)
		c.change("remove", "not a member", func(ctx context.Context, n *raftnode.Node) error { return n.Membership().Remove(ctx, gone.id) })
		c.put("k2", "v")
		for range 2 {
			c.start(gone.id)
			gone.stopsWith(t, roster.ErrRemoved)
			c.kill(gone.id)
		}
		if err := os.RemoveAll(gone.cfg.Dir); err != nil {
			t.Fatal(err)
		}
		c.start(gone.id)
		c.awaitVoters("n1", "n2", "n3")
		c.awaitValue(gone, "k2", "v")
	})
}

// After a node with an empty disk replaces a member, the member's old directory is rejected,
// because it lacks the entries that the new node has acknowledged.
func TestReplacedMembersDirectoryIsRejected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		m := c.others(c.leader())[0]
		c.kill(m.id)
		old := m.cfg.Dir
		m.cfg.Dir = filepath.Join(testkit.MemoryDir(t), "new")
		c.start(m.id)
		c.awaitVoters("n1", "n2", "n3")
		c.awaitValue(m, "k", "v")
		c.kill(m.id)
		m.cfg.Dir = old
		c.start(m.id)
		m.stopsWith(t, roster.ErrRemoved)
		c.put("k2", "v")
	})
}

// No change may leave the cluster without a quorum, and rejected changes report the reason.
func TestChangesPreserveQuorum(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		l := c.leader()
		rest := c.others(l)
		expectError := func(part string, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("got %v, want %q", err, part)
			}
		}
		ctx := t.Context()
		if err := rest[0].node.Membership().Remove(ctx, "n1"); !errors.Is(err, leadership.ErrNotMaster) {
			t.Errorf("Remove on a follower: got %v, want ErrNotMaster", err)
		}
		expectError("not a member", l.node.Membership().Remove(ctx, "n9"))
		authorized := func() error { return nil }
		_, _, err := l.node.Membership().Admit(ctx, "n9", rest[0].cfg.Bind, "", authorized)
		expectError("is already the address of", err)
		_, _, err = l.node.Membership().Admit(ctx, "n9", "nowhere", "", authorized)
		expectError("not in host:port format", err)
		c.kill(rest[1].id)
		c.eventually("the failure is detected", func() bool {
			for _, p := range l.node.View().Peers {
				if p.ID == rest[1].id {
					return !p.Contact
				}
			}
			return false
		})
		expectError("quorum", l.node.Membership().Remove(ctx, rest[0].id))
		if err := l.node.Membership().Remove(ctx, rest[1].id); err != nil {
			t.Errorf("removing the failed node: %v", err)
		}
		c.put("k2", "v")
	})
}

// A running member is not replaced by another node with its ID.
func TestLiveMemberIsNotReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		m := c.others(c.leader())[0]
		c.eventually("the node is ready", func() bool { return m.node.View().Ready })
		twin := &member{id: m.id, wires: c.wires, cfg: m.cfg}
		twin.cfg.Dir, twin.cfg.Bind = filepath.Join(testkit.MemoryDir(t), "twin"), c.freeAddr()
		twin.cfg.Advertise = twin.cfg.Bind
		if err := twin.start(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			twin.stop()
			<-twin.ended
			_ = twin.node.Close()
		}()
		pause(10 * testElection)
		if twin.node.RaftStarted() {
			t.Fatal("the duplicate was added")
		}
		c.put("k2", "v")
		c.awaitValue(m, "k2", "v")
	})
}

func TestJoinerWithWrongSecretIsRejected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		n4 := c.join("n4", "n1")
		n4.cfg.Secret = "guess"
		c.start("n4")
		c.eventually("the node reports why it waits", func() bool { return strings.Contains(n4.node.View().Local.Waiting, "secrets differ") })
		if hasMember(c.leader().node, "n4") || n4.node.RaftStarted() {
			t.Error("a node with the wrong secret was added")
		}
	})
}
