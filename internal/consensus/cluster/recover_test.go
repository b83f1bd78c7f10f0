package cluster_test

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

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/testkit"
)

// belongsTo gives the files of a node to a user, if root runs the test, and returns a check that they
// still belong to that user.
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

// A node whose cluster has lost its majority becomes a cluster of its own with what it
// has, only with consent; nodes of the old cluster cannot reach it, and empty ones enter.
func TestRecoverBeginsANewIncarnation(t *testing.T) {
	t.Parallel()
	for _, store := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt}[:rounds(1, 2)] {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c := started(t, func(cfg *cluster.Config) { cfg.Log.Store = store })
			c.put("k", "v")
			for _, id := range c.ids {
				c.sees(c.members[id], "k", "v")
			}
			old := c.leader().node.View().Cluster
			for _, id := range c.ids {
				c.kill(id)
			}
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
			c.start("n2") // of the old cluster
			c.put("alone", "v")
			c.sees(m, "k", "v")
			pause(4 * testElection)
			if v := c.members["n2"].node.View(); v.Leader != "" || v.RaftLeader || c.members["n2"].fsm.get("alone") != "" {
				t.Errorf("n2: %+v", v)
			}
			c.kill("n2")
			if err := os.RemoveAll(c.members["n2"].cfg.Dir); err != nil {
				t.Fatal(err)
			}
			n4 := c.join("n4", "n1")
			n4.cfg.Log.Store = store
			c.start("n4")
			c.votes("n1", "n4")
			c.sees(n4, "k", "v")
			c.kill("n1")
			if _, err := datadir.Recover(dirOptions(m.cfg), old); !errors.Is(err, datadir.ErrNoConsent) {
				t.Errorf("consent to the former incarnation is taken: %v", err)
			}
		})
	}
}

// A first master that waited for a second node serves alone after its recovery.
func TestRecoveredNodeWaitsForNobody(t *testing.T) {
	t.Parallel()
	c := grown(t, true, "n2")
	c.start("n1")
	c.start("n2")
	c.votes("n1", "n2")
	c.put("k", "v")
	m := c.members["n1"]
	old := m.node.View().Cluster
	c.kill("n1")
	c.kill("n2")
	// As if it had been killed before it stored that the second node has a vote.
	edit(t, m.cfg.Dir, func(id map[string]any) { id["together"] = true })
	if _, err := datadir.Recover(dirOptions(m.cfg), old); err != nil {
		t.Fatal(err)
	}
	c.start("n1")
	c.put("alone", "v")
	c.sees(m, "k", "v")
}

// A directory that is in use, or that holds no member, is not touched.
func TestRecoverRefuses(t *testing.T) {
	t.Parallel()
	c := started(t, nil)
	c.put("k", "v")
	m := c.members["n1"]
	if _, err := datadir.Recover(dirOptions(m.cfg), m.node.View().Cluster); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("while it runs: %v", err)
	}
	empty := m.cfg
	empty.Dir = testkit.MemoryDir(t)
	if _, err := datadir.Recover(dirOptions(empty), ""); err == nil || !strings.Contains(err.Error(), "no node of a cluster") {
		t.Errorf("an empty directory: %v", err)
	}
}

// P3: a node that was recovered by mistake, while the others had their majority, never serves beside them, however
// slow its machine is. It stops and says what to do.
func TestMistakenRecoverySaysWhatToDo(t *testing.T) {
	t.Parallel()
	c := started(t, nil)
	m := c.others(c.leader())[0]
	old := m.node.View().Cluster
	c.kill(m.id)
	if _, err := datadir.Recover(dirOptions(m.cfg), old); err != nil {
		t.Fatal(err)
	}
	dial, late := m.cfg.Dial, atomic.Int32{}
	m.cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if late.Add(1) <= 4 { // the machine does nothing for so long that the time for an answer is over
			pause(time.Second)
			return nil, context.DeadlineExceeded
		}
		return dial(ctx, network, addr)
	}
	c.start(m.id)
	c.eventually("it stops", func() bool {
		if v := m.node.View(); v.RaftLeader {
			t.Fatal("it leads")
		}
		select {
		case <-m.ended:
			return true
		default:
			return false
		}
	})
	if !errors.Is(m.result, cluster.ErrForeignCluster) {
		t.Fatalf("it stopped with %v", m.result)
	}
	for _, step := range []string{"holdfast recover", "empty this directory", "docs/runbook.md"} {
		if !strings.Contains(m.result.Error(), step) {
			t.Errorf("%q does not mention %q", m.result, step)
		}
	}
}

// P1: if the newest snapshot is damaged, and the log does not lead to its end from an earlier one, a recovery loses
// what clients got OK for. So it needs a consent of its own.
func TestRecoveryFromAnEarlierSnapshotIsSaid(t *testing.T) {
	t.Parallel()
	for name, behind := range map[string]int{"the log is empty": 0, "the log begins behind the damage": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := single(t, func(cfg *cluster.Config) { cfg.Log.TrailingBytes = 1 })
			write := func(k, v string) {
				t.Helper()
				eventually(t, "a write", func() bool { return m.node.Apply([]byte(k+"="+v), patience).Error() == nil })
			}
			for _, value := range []string{"early", "late"} {
				for range 20 { // more than raft keeps
					write("k", value)
				}
				if err := m.node.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			reached := m.fsm.Applied()
			for range behind {
				write("k", "latest")
			}
			m.halt(t)
			if err := errors.Join(cluster.CutLog(m.cfg.Dir, reached), damageSnapshot(m.cfg.Dir)); err != nil {
				t.Fatal(err)
			}
			id := ""
			found, err := datadir.Recover(dirOptions(m.cfg), id)
			if id = found.Cluster; !errors.Is(err, datadir.ErrNoConsent) || found.Index >= reached || found.Had != reached+uint64(behind) {
				t.Fatalf("reached was %d; found is %+v, %v", reached, found, err)
			}
			if _, err := datadir.Recover(dirOptions(m.cfg), id); !errors.Is(err, datadir.ErrNoConsent) {
				t.Errorf("the consent to an intact recovery is taken: %v", err)
			}
			if _, err := datadir.Recover(dirOptions(m.cfg), found.Consent()); err != nil {
				t.Fatal(err)
			}
			if err := m.serves("k", "early"); err != nil {
				t.Error(err)
			}
		})
	}
}
