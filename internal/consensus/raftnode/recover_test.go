package raftnode_test

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// belongsTo changes the owner of a node's files if the test runs as root. The returned function
// verifies that the files still have that owner.
func belongsTo(t *testing.T, dir string, user uint32) (check func()) {
	t.Helper()
	if os.Geteuid() != 0 {
		return func() {}
	}
	each := func(do func(path string) error) {
		if err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error { return errors.Join(err, do(path)) }); err != nil {
			t.Error(err)
		}
	}
	each(func(path string) error { return os.Lchown(path, int(user), int(user)) })
	return func() {
		t.Helper()
		each(func(path string) error {
			info, err := os.Lstat(path)
			if err != nil {
				return err
			}
			return testkit.Check(info.Sys().(*syscall.Stat_t).Uid == user, "%s belongs to another user", path)
		})
	}
}

// writeAndKillAll replicates a write to every node and then kills them all. It returns the cluster
// ID.
func (c *testCluster) writeAndKillAll(k, v string) (clusterID string) {
	c.t.Helper()
	c.put(k, v)
	for _, id := range c.ids {
		c.awaitValue(c.members[id], k, v)
	}
	clusterID = c.leader().node.View().Cluster
	for _, id := range c.ids {
		c.kill(id)
	}
	return clusterID
}

// If a cluster has lost its quorum, Recover with the consent token turns one of its nodes into a
// single-node cluster that keeps the node's data. Old members cannot connect to the new cluster,
// but empty nodes can join it.
func TestRecoverStartsNewIncarnation(t *testing.T) {
	t.Parallel()
	for _, store := range []string{raftnode.LogStoreWAL, raftnode.LogStoreBolt}[:rounds(1, 2)] {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := startCluster(t, func(cfg *raftnode.Config) { cfg.Log.Store = store })
				old := c.writeAndKillAll("k", "v")
				m := c.members["n1"]
				owned := belongsTo(t, m.cfg.Dir, 1234)
				found, err := datadir.Recover(dirOptions(m.cfg), "no")
				if !errors.Is(err, datadir.ErrNoConsent) || found.Cluster != old || found.Index == 0 || len(found.Members) != 3 {
					t.Fatalf("without consent: %+v, %v", found, err)
				}
				next, err := datadir.Recover(dirOptions(m.cfg), old)
				if err != nil || next.Cluster == old || datadir.BaseID(next.Cluster) != old || next.Term <= found.Term {
					t.Fatalf("with consent: %+v, %v", next, err)
				}
				owned()
				c.start("n1")
				c.start("n2") // n2 still belongs to the old cluster
				c.put("alone", "v")
				c.awaitValue(m, "k", "v")
				pause(4 * testElection)
				if v := c.members["n2"].node.View(); v.Leader != "" || v.Local.RaftLeader || c.members["n2"].fsm.get("alone") != "" {
					t.Errorf("n2: %+v", v)
				}
				c.kill("n2")
				if err := os.RemoveAll(c.members["n2"].cfg.Dir); err != nil {
					t.Fatal(err)
				}
				n4 := c.join("n4", "n1")
				n4.cfg.Log.Store = store
				c.start("n4")
				c.awaitVoters("n1", "n4")
				c.awaitValue(n4, "k", "v")
				c.kill("n1")
				if _, err := datadir.Recover(dirOptions(m.cfg), old); !errors.Is(err, datadir.ErrNoConsent) {
					t.Errorf("consent for the previous incarnation was accepted: %v", err)
				}
			})
		})
	}
}

// A recovered node dials its former peers until its new configuration is committed. Their
// rejections must not stop it, even if they arrive late.
func TestRecoveredNodeIgnoresRejectionFromFormerPeer(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		old := c.writeAndKillAll("k", "v")
		m := c.members["n1"]
		if _, err := datadir.Recover(dirOptions(m.cfg), old); err != nil {
			t.Fatal(err)
		}
		c.start("n2") // n2 still belongs to the old cluster
		c.start("n1")
		c.eventually("n1 leads without peers", func() bool {
			v := m.node.View()
			return v.IsLeader && len(v.Peers) == 0
		})
		c.eventually("n2 rejects n1", func() bool {
			var r *peerconn.RejectedError
			return errors.As(m.node.DialListedPeer(t.Context(), "n2"), &r) && r.Verdict == peerconn.WrongCluster
		})
		if err := m.node.StopCause(); err != nil {
			t.Fatalf("n1 stopped: %v", err)
		}
		c.put("alone", "v")
	})
}

// An initial master that was waiting for a second node serves alone after recovery.
func TestRecoveredNodeServesAlone(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := unlistedCluster(t, true, "n2")
		c.start("n1")
		c.start("n2")
		c.awaitVoters("n1", "n2")
		c.put("k", "v")
		m := c.members["n1"]
		old := m.node.View().Cluster
		c.kill("n1")
		c.kill("n2")
		// Simulate a kill before the second node's promotion was persisted.
		editIdentity(t, m.cfg.Dir, func(id map[string]any) { id["together"] = true })
		if _, err := datadir.Recover(dirOptions(m.cfg), old); err != nil {
			t.Fatal(err)
		}
		c.start("n1")
		c.put("alone", "v")
		c.awaitValue(m, "k", "v")
	})
}

// Recover rejects a directory that is in use or does not belong to a cluster member.
func TestRecoverRejectsUnusableDirectory(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		m := c.members["n1"]
		if _, err := datadir.Recover(dirOptions(m.cfg), m.node.View().Cluster); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("while running: %v", err)
		}
		empty := m.cfg
		empty.Dir = testkit.MemoryDir(t)
		if _, err := datadir.Recover(dirOptions(empty), ""); err == nil || !strings.Contains(err.Error(), "no cluster member data") {
			t.Errorf("an empty directory: %v", err)
		}
	})
}

// P3: a node that was recovered by mistake while the other nodes still had a quorum never serves
// clients, even on a slow machine. It stops with an error that explains how to fix the mistake.
func TestMistakenRecoveryReportsRemedy(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		m := c.others(c.leader())[0]
		old := m.node.View().Cluster
		c.kill(m.id)
		if _, err := datadir.Recover(dirOptions(m.cfg), old); err != nil {
			t.Fatal(err)
		}
		dial, late := m.cfg.Dial, atomic.Int32{}
		m.cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if late.Add(1) <= 4 { // simulate a stall that outlasts the dial timeout
				pause(time.Second)
				return nil, context.DeadlineExceeded
			}
			return dial(ctx, network, addr)
		}
		c.start(m.id)
		c.eventually("the node stops", func() bool {
			if v := m.node.View(); v.Local.RaftLeader {
				t.Fatal("the recovered node became leader")
			}
			select {
			case <-m.ended:
				return true
			default:
				return false
			}
		})
		if !errors.Is(m.result, peernet.ErrForeignCluster) {
			t.Fatalf("stopped with %v", m.result)
		}
		for _, step := range []string{"holdfast recover", "empty this directory", "holdfast runbook split-brain"} {
			if !strings.Contains(m.result.Error(), step) {
				t.Errorf("%q does not mention %q", m.result, step)
			}
		}
	})
}

// P1: if the newest snapshot is corrupt and the log does not bridge the gap from an earlier one,
// recovery loses acknowledged writes and requires a different consent token.
func TestLossyRecoveryNeedsExplicitConsent(t *testing.T) {
	t.Parallel()
	for name, extra := range map[string]int{"empty log": 0, "log starts after the corrupt snapshot": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				m := single(t, func(cfg *raftnode.Config) { cfg.Log.TrailingBytes = 1 })
				write := func(k, v string) {
					t.Helper()
					eventually(t, "a write", func() bool { return m.node.Apply([]byte(k+"="+v), waitTimeout).Error() == nil })
				}
				for _, value := range []string{"early", "late"} {
					for range 20 { // more entries than Raft retains
						write("k", value)
					}
					if err := m.node.Snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				reached := m.fsm.Applied()
				for range extra {
					write("k", "latest")
				}
				m.halt(t)
				if err := errors.Join(raftnode.TruncateLog(m.cfg.Dir, reached), corruptSnapshot(m.cfg.Dir)); err != nil {
					t.Fatal(err)
				}
				id := ""
				found, err := datadir.Recover(dirOptions(m.cfg), id)
				if id = found.Cluster; !errors.Is(err, datadir.ErrNoConsent) || found.Index >= reached || found.HighestIndex != reached+uint64(extra) {
					t.Fatalf("applied index was %d; found %+v, %v", reached, found, err)
				}
				if _, err := datadir.Recover(dirOptions(m.cfg), id); !errors.Is(err, datadir.ErrNoConsent) {
					t.Errorf("consent for a lossless recovery was accepted: %v", err)
				}
				if _, err := datadir.Recover(dirOptions(m.cfg), found.Consent()); err != nil {
					t.Fatal(err)
				}
				if err := m.checkServes("k", "early"); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
