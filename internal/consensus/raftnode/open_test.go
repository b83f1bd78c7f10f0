package raftnode_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// Open rejects invalid configurations and directories with a specific error.
func TestOpenRejectsInvalidSetup(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := testkit.MemoryDir(t)
		m := single(t, func(cfg *raftnode.Config) { cfg.Dir = dir })
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		good := m.cfg
		peers := []datadir.Peer{{ID: "solo", Addr: "127.0.0.1:1"}, {ID: "n2", Addr: "127.0.0.1:2"}}
		expectError := func(name, want string, change func(*raftnode.Config)) {
			t.Helper()
			cfg := good
			change(&cfg)
			n, err := raftnode.Open(cfg)
			if err == nil {
				_ = n.Close()
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", name, err, want)
			}
		}
		expectError("in use", "in use by another process", func(*raftnode.Config) {})
		m.halt(t)
		expectError("no id", "node ID", func(c *raftnode.Config) { c.NodeID = "" })
		expectError("bad id", "node ID", func(c *raftnode.Config) { c.NodeID = "a b" })
		expectError("no secret", "secret", func(c *raftnode.Config) { c.Peers = peers })
		expectError("self not listed", "not in the peer list", func(c *raftnode.Config) { c.Peers, c.Secret = peers[1:], "s" })
		expectError("listed twice", "twice", func(c *raftnode.Config) { c.Peers, c.Secret = append(peers, peers[1]), "s" })
		expectError("bad address", "host:port", func(c *raftnode.Config) { c.Peers = []datadir.Peer{{ID: "solo", Addr: "x"}} })
		expectError("more peers", "single-node cluster", func(c *raftnode.Config) { c.Peers, c.Secret = peers, "s" })
		expectError("too many long addresses", "too long", func(c *raftnode.Config) {
			c.Peers, c.Secret = slices.Clone(peers), "s"
			for i := range 20 {
				c.Peers = append(c.Peers, datadir.Peer{ID: "m" + string(rune('a'+i)), Addr: strings.Repeat("x", 250) + ":1"})
			}
		})
		expectError("another node", "belongs to node solo", func(c *raftnode.Config) { c.NodeID = "other" })
		expectError("another store", "uses log store wal", func(c *raftnode.Config) { c.Log.Store = raftnode.LogStoreBolt })
		expectError("unknown store", "log store", func(c *raftnode.Config) { c.Log.Store = "paper" })
		expectError("too big", "maximum entry size", func(c *raftnode.Config) { c.Log.MaxEntryBytes = 1 << 30 })
		editIdentity(t, dir, func(id map[string]any) { id["format"] = 99 })
		expectError("newer format", "newer release", func(*raftnode.Config) {})
		editIdentity(t, dir, func(id map[string]any) { id["format"] = 1 })
		expectError("obsolete format", "pre-release version", func(*raftnode.Config) {})
		editIdentity(t, dir, func(id map[string]any) { id["format"] = 2; id["stage"] = "half" })
		expectError("corrupt", "corrupt", func(*raftnode.Config) {})
		editIdentity(t, dir, func(id map[string]any) { id["stage"] = "formed" })
		move := func(from, to string) {
			if err := os.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
				t.Fatal(err)
			}
		}
		move("node.json", "node.json.away")
		expectError("identity gone", "node.json is missing", func(*raftnode.Config) {})
		move("node.json.away", "node.json")
		move("raft", "raft.away")
		expectError("raft gone", "term and vote in ", func(*raftnode.Config) {})
		if err := os.RemoveAll(filepath.Join(dir, "raft")); err != nil {
			t.Fatal(err)
		}
		move("raft.away", "raft")
		n, err := raftnode.Open(good)
		if err != nil {
			t.Fatalf("with the directory restored: %v", err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// A Close that races with Run either stops it or prevents it from starting, so nothing runs on
// closed files.
func TestCloseRacesWithRun(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		m.halt(t)
		for range rounds(5, 30) {
			n, err := raftnode.Open(m.cfg)
			if err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			wg.Go(func() {
				if err := n.Run(context.Background()); err != nil && err.Error() != "the node has stopped" {
					t.Errorf("Run: %v", err)
				}
			})
			if err := n.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
			wg.Wait()
			if err := n.Close(); err != nil {
				t.Errorf("Close again: %v", err)
			}
		}
	})
}

// blockingRestore is a machine whose Restore blocks until it is released.
type blockingRestore struct {
	*machine
	started, release chan struct{}
}

func (s blockingRestore) Restore(r io.ReadCloser) error {
	close(s.started)
	<-s.release
	return s.machine.Restore(r)
}

// If a node is stopped while it is restoring its snapshot, it waits for the restore only until the
// shutdown timeout. It does not close files that are still in use, and never starts Raft.
func TestStopWhileASnapshotIsRestored(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		if err := m.node.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.halt(t)
		fsm := blockingRestore{m.fsm, make(chan struct{}), make(chan struct{})}
		cfg := m.cfg
		cfg.FSM = fsm
		n, err := raftnode.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- n.Run(ctx) }()
		<-fsm.started
		stop()
		if err := <-ended; err == nil || !strings.Contains(err.Error(), "did not stop") {
			t.Errorf("Run: %v", err)
		}
		if err := n.Close(); err == nil || !strings.Contains(err.Error(), "remain open") {
			t.Errorf("Close: %v", err)
		}
		close(fsm.release)
		eventually(t, "the files are closed", func() bool { return n.Close() == nil })
		if n.RaftStarted() {
			t.Error("Raft started after the stop")
		}
	})
}

// A request for a snapshot does not fail because another snapshot is in progress.
func TestSnapshotWaitsForTheOneInProgress(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		eventually(t, "an entry", func() bool { return m.node.Apply([]byte("a=b"), waitTimeout).Error() == nil })
		var requests sync.WaitGroup
		for range 8 {
			requests.Go(func() {
				if err := m.node.Snapshot(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		requests.Wait()
	})
}

// endless is a machine whose snapshot keeps writing until a write fails.
type endless struct {
	*machine
	started chan struct{}
}

func (e endless) Snapshot() (raft.FSMSnapshot, error) { return e, nil }

func (e endless) Persist(sink raft.SnapshotSink) error {
	close(e.started)
	for {
		if _, err := sink.Write([]byte("more")); err != nil {
			return errors.Join(err, sink.Cancel())
		}
		pause(time.Millisecond)
	}
}

func (endless) Release() {}

// Stopping a node does not wait for a snapshot in progress.
func TestStopDuringASnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		fsm := endless{&machine{data: map[string]string{}}, make(chan struct{})}
		n, err := raftnode.Open(raftnode.Config{
			Log:    raftnode.LogConfig{Driver: logstore.Driver{}},
			NodeID: "solo", Dir: testkit.MemoryDir(t), Clock: testClock{}, ElectionTimeout: testElection, Logger: testLogger(t, "solo"), FSM: fsm, Source: source{fsm.machine, "solo"},
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- n.Run(ctx) }()
		eventually(t, "an entry", func() bool { return n.Apply([]byte("a=b"), waitTimeout).Error() == nil })
		go func() { _ = n.Snapshot(ctx) }()
		<-fsm.started
		stop()
		if err := errors.Join(<-ended, n.Close()); err != nil {
			t.Error(err)
		}
	})
}

// Stopping a leader does not wait for an RPC to a follower that has stopped responding.
func TestStopDuringAnUnansweredRPC(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		leader := c.leader()
		c.put("a", "1")
		c.wires.hold(c.others(leader)[0].id, leader.id)
		c.put("a", "2")

		began := time.Now()
		leader.halt(t)
		if took := time.Since(began); leader.result != nil || took > time.Second {
			t.Errorf("Run returned %v after %v of simulated time", leader.result, took)
		}
	})
}

// P1: a node that has lost its vote or its log does not start. Otherwise it could vote twice, or
// vote for a candidate that lacks entries that the node has acknowledged.
func TestOpenRejectsMissingRaftState(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		snapshot bool
		path     string
		// change corrupts the file at path. fresh is the path of the corresponding file on a node
		// that has never bootstrapped.
		change func(path, fresh string) error
		want   string
	}{
		"no vote":                     {false, "raft/stable.db", remove, "its term and vote in"},
		"replaced vote":               {false, "raft/stable.db", replace, "its term and vote in"},
		"no log":                      {false, "raft/wal", remove, "its log in"},
		"replaced log":                {false, "raft/wal", replace, "its log in"},
		"no vote, with a snapshot":    {true, "raft/stable.db", remove, "its term and vote in"},
		"no log, with a snapshot":     {true, "raft/wal", remove, "its log in"},
		"nothing mounted for the log": {true, "raft/wal", vacate, "its log in"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				m := single(t, nil)
				eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
				if tc.snapshot {
					if err := m.node.Snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				m.stop()
				<-m.ended
				fresh := m.cfg
				fresh.Dir = testkit.MemoryDir(t)
				n, err := raftnode.Open(fresh)
				if err = errors.Join(err, m.node.Close()); err != nil {
					t.Fatal(err)
				}
				err = errors.Join(n.Close(), tc.change(filepath.Join(m.cfg.Dir, tc.path), filepath.Join(fresh.Dir, tc.path)))
				if err != nil {
					t.Fatal(err)
				}
				n, err = raftnode.Open(m.cfg)
				if err == nil {
					_ = n.Close()
				}
				if err == nil || !strings.Contains(err.Error(), tc.want) {
					t.Errorf("got %v, want %q", err, tc.want)
				}
			})
		})
	}
}

func remove(path, _ string) error { return os.RemoveAll(path) }

func vacate(path, _ string) error { return errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o700)) }

func replace(path, fresh string) error {
	return errors.Join(os.RemoveAll(path), os.Rename(fresh, path))
}

// editIdentity modifies a closed node's node.json file.
func editIdentity(t *testing.T, dir string, change func(map[string]any)) {
	t.Helper()
	path := filepath.Join(dir, "node.json")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	id := map[string]any{}
	if err := json.Unmarshal(text, &id); err != nil {
		t.Fatal(err)
	}
	change(id)
	delete(id, "sum")
	if err := raftlog.WriteObject(path, id); err != nil {
		t.Fatal(err)
	}
}
