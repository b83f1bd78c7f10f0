package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// P1: a single node restarts with every acknowledged write if it is killed at any step of its first
// start, an append, a snapshot or a log truncation.
func TestSingleNodeSurvivesKillAtAnyStep(t *testing.T) {
	t.Parallel()
	for _, store := range []string{raftnode.LogStoreWAL, raftnode.LogStoreBolt} {
		if testing.Short() && store == raftnode.LogStoreBolt {
			continue
		}
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			o := childTask{ID: "n1", Dir: filepath.Join(testkit.MemoryDir(t), "n1"), Store: store, Rounds: 1}
			forEachState(t, crashStates(t, o, never), func(dir string) error {
				o := o
				o.Dir = dir
				// The progress file does not exist before the first round.
				acked, _ := os.ReadFile(filepath.Join(dir, progressFile))
				return (&member{id: o.ID, cfg: o.config()}).checkServes("round", string(acked))
			})
		})
	}
}

func never() bool { return false }

// forEachState calls f for each directory, in simulated time.
func forEachState(t *testing.T, dirs []string, f func(dir string) error) {
	t.Helper()
	// The shortest task, a recovery with boltdb, has nine states. Any fewer means that steps were
	// missed.
	if len(dirs) < 9 {
		t.Fatalf("only %d crash states", len(dirs))
	}
	simulate(t, func(t *testing.T) {
		for i, dir := range dirs {
			if err := f(dir); err != nil {
				t.Errorf("state %d of %d: %v", i, len(dirs), err)
			}
		}
	})
}

// checkServes starts a standalone node and checks that it becomes leader and accepts a write. If
// want is not empty, it also checks that the key has that value. It must be called inside simulate.
func (m *member) checkServes(key, want string) (err error) {
	m.wires = newWires()
	m.cfg.Dial = m.wires.dialer(m.id)
	if err := m.start(); err != nil {
		return err
	}
	defer func() {
		m.stop()
		<-m.ended
		err = errors.Join(err, m.result, m.node.Close())
		if left := leftovers(m.cfg.Dir); len(left) > 0 {
			err = errors.Join(err, fmt.Errorf("leftover files: %v", left))
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for m.node.Confirm(ctx) != nil {
		select {
		case <-m.ended:
			return errors.New("the node stopped")
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
	if got := m.fsm.get(key); want != "" && got != want {
		return fmt.Errorf("%s is %q, want %q", key, got, want)
	}
	return m.node.Apply([]byte("k=v"), waitTimeout).Error()
}

// leftovers returns the unfinished files in a data directory.
func leftovers(dir string) (list []string) {
	for _, pattern := range []string{"*.tmp", "raft/*.tmp", "raft/*/*.tmp", "raft/wal/unsealed"} {
		found, _ := filepath.Glob(filepath.Join(dir, pattern)) // the pattern is valid
		list = append(list, found...)
	}
	return list
}

// P1: if a follower is killed at any step of a snapshot installation, it can restart and its
// directory can be recovered. The recovery also survives a kill at any step.
func TestSnapshotInstallSurvivesKillAtAnyStep(t *testing.T) {
	t.Parallel()
	for _, store := range []string{raftnode.LogStoreWAL, raftnode.LogStoreBolt} {
		if testing.Short() && store == raftnode.LogStoreBolt {
			continue
		}
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c, o := laggingNode(t, store)
			dirs := crashStates(t, o, func() bool {
				return slices.ContainsFunc(c.live(), func(m *member) bool { return m.node.Acked(o.ID) >= m.fsm.Applied() })
			})
			if len(dirs) < 10 {
				t.Fatalf("only %d crash states", len(dirs))
			}
			m := c.members[o.ID]
			for i, dir := range dirs {
				copied := dir + "-started"
				copyDir(t, dir, copied)
				m.cfg.Dir = copied
				c.start(m.id)
				c.put("k", strconv.Itoa(i))
				c.awaitValue(m, "k", strconv.Itoa(i))
				c.awaitValue(m, "last", "1")
				c.kill(m.id)
			}
			old := c.leader().node.View().Cluster
			c.close()
			// Restart with no leader running, since a leader would resend its snapshot.
			for i, dir := range dirs {
				m.cfg.Dir = dir + "-alone"
				copyDir(t, dir, m.cfg.Dir)
				c.start(m.id)
				eventually(t, "Raft has started", func() bool { return m.node.Stats().Term > 0 })
				if n := m.fsm.restores.Load(); n > 1 {
					t.Errorf("state %d: %d restores in one start", i, n)
				}
				c.kill(m.id)
			}
			i := slices.IndexFunc(dirs, installed)
			if i < 0 {
				t.Fatal("no snapshot was installed")
			}
			o.Dir = dirs[i]
			checkFailedRecovery(t, o, old)
			checkRecovery(t, o, old)
		})
	}
}

// installed reports whether a directory has a complete snapshot.
func installed(dir string) bool {
	// Glob cannot fail with this pattern.
	complete, _ := filepath.Glob(filepath.Join(dir, "raft", "snapshots", "*-*[0-9]"))
	return len(complete) > 0
}

// laggingNode starts a cluster, stops n3, and writes until n3 can only catch up from a snapshot. It
// returns a task that restarts n3.
func laggingNode(t *testing.T, store string) (*testCluster, childTask) {
	t.Helper()
	c := tcpCluster(t).listed(func(cfg *raftnode.Config) {
		// Use bolt, which never serves entries that were truncated.
		cfg.Log.Store, cfg.Log.TrailingBytes = raftnode.LogStoreBolt, 1
		if cfg.NodeID == "n3" {
			cfg.Log.Store = store
		}
	}).startAll()
	m := c.members["n3"]
	c.put("k", "old")
	c.awaitValue(m, "k", "old")
	c.kill(m.id)
	for range 30 { // more entries than Raft retains
		c.put("k", "new")
	}
	c.put("last", "1")
	for _, m := range c.live() {
		c.awaitValue(m, "last", "1")
		if err := m.node.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return c, childTask{ID: m.id, Dir: m.cfg.Dir, Bind: m.cfg.Bind, Store: store, Peers: m.cfg.Peers}
}

// checkFailedRecovery checks that a recovery that cannot succeed changes nothing.
func checkFailedRecovery(t *testing.T, o childTask, old string) {
	t.Helper()
	corrupt := o.Dir + "-corrupt"
	copyDir(t, o.Dir, corrupt)
	if err := corruptSnapshot(corrupt); err != nil {
		t.Fatal(err)
	}
	o.Dir = corrupt
	cfg, before := o.config(), scanDir(t, corrupt)["node.json"]
	cfg.FSM = &machine{data: map[string]string{}}
	if _, err := datadir.Recover(dirOptions(cfg), old); err == nil || !strings.Contains(err.Error(), "CRC mismatch") {
		t.Errorf("Recover with a corrupt snapshot: got %v, want a CRC mismatch", err)
	}
	if scanDir(t, corrupt)["node.json"] != before {
		t.Error("a failed recovery changed the node's identity")
	}
}

// checkRecovery recovers the task's node, whose cluster ID is old. It checks that the node can
// serve requests no matter at which step the recovery is killed.
func checkRecovery(t *testing.T, o childTask, old string) {
	t.Helper()
	o.Recover = old
	forEachState(t, crashStates(t, o, never), func(dir string) error {
		o := o
		o.Dir, o.Rounds = dir, 1 // a nonzero Rounds selects the short election timeout
		m := &member{id: o.ID, cfg: o.config()}
		m.cfg.FSM = &machine{data: map[string]string{}}
		id, err := os.ReadFile(filepath.Join(dir, "node.json"))
		if err != nil {
			return err
		}
		if strings.Contains(string(id), `"`+old+`"`) {
			_, err = datadir.Recover(dirOptions(m.cfg), old)
		}
		if err != nil {
			return err
		}
		return m.checkServes("last", "1")
	})
}

// P1: a node whose newest snapshot is corrupt does not fall back to an earlier one unless its log
// covers the acknowledged entries in between.
func TestEarlierSnapshotNeedsSubsequentLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		for i := range 2 {
			eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
			if err := errors.Join(m.node.Apply(fmt.Appendf(nil, "k=%d", i), waitTimeout).Error(), m.node.Snapshot(t.Context())); err != nil {
				t.Fatal(err)
			}
		}
		m.stop()
		<-m.ended
		if err := errors.Join(m.node.Close(), raftnode.EmptyLog(m.cfg.Dir), corruptSnapshot(m.cfg.Dir)); err != nil {
			t.Fatal(err)
		}
		if err := m.start(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-m.ended:
		case <-time.After(waitTimeout):
		}
		if m.result == nil || !strings.Contains(m.result.Error(), ": CRC mismatch") {
			t.Errorf("stopped with %v, k=%s", m.result, m.fsm.get("k"))
		}
	})
}

func corruptSnapshot(dir string) error {
	// Glob cannot fail with this pattern.
	files, _ := filepath.Glob(filepath.Join(dir, "raft", "snapshots", "*", "state.bin"))
	if len(files) == 0 {
		return errors.New("no snapshot")
	}
	return os.WriteFile(files[len(files)-1], []byte("{}"), 0o600)
}

// P1: a new node that is killed between the two writes that record its membership asks to join
// again.
func TestJoinResumesAfterAnyStep(t *testing.T) {
	t.Parallel()
	c := tcpCluster(t).listed(nil).startAll()
	c.put("k", "v")
	m := c.join("n4", "n1")
	o := childTask{ID: m.id, Dir: m.cfg.Dir, Bind: m.cfg.Bind, Join: m.cfg.Join}
	identity := func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, "node.json"))
		return err == nil
	}
	dirs := crashStates(t, o, func() bool { return identity(o.Dir) })
	dirs = slices.DeleteFunc(dirs, identity)
	m.cfg.Dir = dirs[len(dirs)-1]
	c.start(m.id)
	c.awaitVoters("n1", "n2", "n3", "n4")
	c.awaitValue(m, "k", "v")
}

// If a node is killed while leaving its cluster, it serves clients again after a restart, either
// with its old data or as a new cluster.
func TestLeaveResumesAfterAnyStep(t *testing.T) {
	t.Parallel()
	dir := testkit.MemoryDir(t)
	m := &member{id: "solo", cfg: raftnode.Config{NodeID: "solo", Dir: dir, ElectionTimeout: testElection, Log: raftnode.LogConfig{Driver: logstore.Driver{}}}}
	simulate(t, func(t *testing.T) {
		if err := m.checkServes("", ""); err != nil { // writes k=v
			t.Fatal(err)
		}
	})
	dirs := crashStates(t, childTask{ID: m.id, Dir: m.cfg.Dir, Leave: true}, never)
	if left, _ := filepath.Glob(filepath.Join(dirs[len(dirs)-1], "*.json")); len(left) > 0 || datadir.StoredID(dirs[len(dirs)-1]) != "" {
		t.Errorf("leftover files: %v", left)
	}
	simulate(t, func(t *testing.T) {
		for i, dir := range dirs {
			want := ""
			if datadir.StoredID(dir) != "" {
				want = "v"
			}
			cfg := m.cfg
			cfg.Dir = dir
			if err := (&member{id: m.id, cfg: cfg}).checkServes("k", want); err != nil {
				t.Errorf("state %d of %d: %v", i, len(dirs), err)
			}
		}
	})
}

// P1, P3: if Discard is killed at any step, the node either has all of its data, or has none and
// remembers its cluster. It never looks like a new node, which could bootstrap a second cluster.
func TestDiscardResumesAfterAnyStep(t *testing.T) {
	t.Parallel()
	m := &member{id: "n1", cfg: (&childTask{ID: "n1", Dir: testkit.MemoryDir(t)}).config()}
	simulate(t, func(t *testing.T) {
		if err := m.checkServes("", ""); err != nil { // writes k=v
			t.Fatal(err)
		}
	})
	open := func(dir string) (id datadir.Identity, lastIndex uint64) {
		cfg := m.cfg
		cfg.Dir = dir
		d, err := datadir.Open(dirOptions(cfg), &raftlog.Config{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		id = *d.Identity()
		lastIndex, err = d.Logs.LastIndex()
		if err := errors.Join(err, d.Close()); err != nil {
			t.Fatal(err)
		}
		return id, lastIndex
	}
	before, lastBefore := open(m.cfg.Dir)
	members := []datadir.Peer{{ID: "n2", Addr: "n2:7379"}}
	dirs := crashStates(t, childTask{ID: m.id, Dir: m.cfg.Dir, Peers: members, Discard: true}, never)
	for i, dir := range dirs {
		id, last := open(dir)
		intact := id.ClusterID == before.ClusterID && last == lastBefore
		discarded := id.Stage == datadir.StageEmpty && last == 0 && id.FormerCluster == before.ClusterID && slices.Equal(id.Peers, members)
		if !discarded && (!intact || i == len(dirs)-1) {
			t.Errorf("state %d of %d: identity %+v, last index %d", i, len(dirs), id, last)
		}
	}
}

// P1, P3: if an initial master is killed at any step while bootstrapping with a second node, it
// resumes the bootstrap with the same node.
func TestBootstrapResumesAfterAnyStep(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("restarts a node from many crash states")
	}
	hasIdentity := func(m *member, substr string) func() bool {
		return func() bool {
			text, _ := os.ReadFile(filepath.Join(m.cfg.Dir, "node.json")) // may not exist yet
			return strings.Contains(string(text), substr)
		}
	}
	for name, trigger := range map[string]func(first, second *member) func() bool{
		"ready":         func(first, _ *member) func() bool { return hasIdentity(first, `"ready"`) },
		"formed":        func(first, _ *member) func() bool { return hasIdentity(first, `"formed"`) },
		"second added":  func(_, second *member) func() bool { return hasIdentity(second, `"joining"`) },
		"second formed": func(_, second *member) func() bool { return hasIdentity(second, `"formed"`) },
		"second known":  func(first, _ *member) func() bool { return hasIdentity(first, `"n2"`) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := tcpCluster(t).unlisted(true, "n2")
			first, second := c.members["n1"], c.start("n2")
			crashStates(t, childTask{ID: "n1", Dir: first.cfg.Dir, Bind: first.cfg.Bind, Together: true, Rounds: 1}, trigger(first, second))
			c.start("n1")
			c.awaitVoters("n1", "n2")
			c.put("k", "v")
			c.awaitValue(second, "k", "v")
		})
	}
}
