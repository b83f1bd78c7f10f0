package raftnode_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// plainText is a string that appears in the log and snapshots written by a childTask.
const plainText = "round"

// mustKey writes a key file and returns its path.
func mustKey(tb testing.TB, key string) (path string) {
	tb.Helper()
	path = filepath.Join(tb.TempDir(), "key")
	if err := os.WriteFile(path, []byte(strings.Repeat(key, 32)), 0o600); err != nil {
		tb.Fatal(err)
	}
	return path
}

// filesContaining returns the files below dir that contain text.
func filesContaining(dir, text string) (list []string, err error) {
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		contents, err := os.ReadFile(path)
		if bytes.Contains(contents, []byte(text)) {
			list = append(list, path)
		}
		return err
	})
	return list, err
}

// P1, P7: if an encrypted node is killed at any step, none of its files contain plaintext, and it
// restarts with every acknowledged write.
func TestEncryptedNodeLeaksNothingAtAnyStep(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts a node from many crash states")
	}
	t.Parallel()
	o := childTask{ID: "n1", Dir: filepath.Join(testkit.MemoryDir(t), "n1"), Rounds: 1, Key: mustKey(t, "\x01")}
	forEachState(t, crashStates(t, o, never), func(dir string) error { return restartEncrypted(o, dir) })
}

// restartEncrypted restarts a killed node and checks that no plaintext is on disk before or after
// the restart.
func restartEncrypted(o childTask, dir string) error {
	// A nonzero Rounds selects the short election timeout.
	o.Dir, o.Rounds = dir, 1
	acked, _ := os.ReadFile(filepath.Join(dir, progressFile)) // missing before the first round
	found, err := filesContaining(dir, plainText)
	err = errors.Join(err, (&member{id: o.ID, cfg: o.config()}).checkServes(plainText, string(acked)))
	after, bad := filesContaining(dir, plainText)
	if found = append(found, after...); len(found) > 0 {
		err = errors.Join(err, fmt.Errorf("%s is in %v", plainText, found))
	}
	return errors.Join(err, bad)
}

// P1: if "holdfast rekey" is killed at any step, the node either starts with the new key or tells
// the operator to rerun the command. Afterward, no file contains plaintext.
func TestRekeySurvivesKillAtAnyStep(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("restarts a node from many crash states")
	}
	for _, store := range []string{raftnode.LogStoreWAL, raftnode.LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			o := childTask{ID: "n1", Dir: filepath.Join(testkit.MemoryDir(t), "n1"), Store: store, Rounds: 1}
			simulate(t, func(t *testing.T) {
				m := &member{id: o.ID, wires: newWires(), cfg: o.config()}
				if err := errors.Join(m.start(), m.round(1)); err != nil {
					t.Fatal(err)
				}
				m.stop()
				<-m.ended
				if err := errors.Join(m.result, m.node.Close()); err != nil {
					t.Fatal(err)
				}
			})
			if found, err := filesContaining(o.Dir, plainText); err != nil || len(found) < 2 {
				t.Fatalf("before encryption, plaintext is only in %v, %v", found, err)
			}
			o.Key, o.Rekey = mustKey(t, "\x01"), true
			forEachState(t, crashStates(t, o, never), func(dir string) error {
				o := o
				o.Dir = dir
				m := &member{id: o.ID, cfg: o.config()}
				err := m.checkServes(plainText, "1")
				if err != nil && strings.Contains(err.Error(), "holdfast rekey") {
					if _, err = datadir.Rekey(dirOptions(m.cfg), ""); err == nil {
						err = m.checkServes(plainText, "1")
					}
				}
				found, bad := filesContaining(dir, plainText)
				if len(found) > 0 {
					err = errors.Join(err, fmt.Errorf("%s is in %v", plainText, found))
				}
				return errors.Join(err, bad)
			})
		})
	}
}

// A node refuses to start with a missing or wrong key, but can still start with the right key
// afterward.
func TestNodeRejectsWrongKey(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, func(cfg *raftnode.Config) { cfg.EncryptionKeyFile = mustKey(t, "\x01") })
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		if err := m.node.Apply([]byte("k=v"), waitTimeout).Error(); err != nil {
			t.Fatal(err)
		}
		m.halt(t)
		right := m.cfg.EncryptionKeyFile
		for file, want := range map[string]string{
			"":                               "set encryption-key-file",
			mustKey(t, "\x02"):               "different key",
			mustKey(t, "p"):                  "must be random",
			filepath.Join(m.cfg.Dir, "gone"): "no such file",
		} {
			m.cfg.EncryptionKeyFile = file
			if err := m.start(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		m.cfg.EncryptionKeyFile = right
		if err := m.checkServes("k", "v"); err != nil {
			t.Error(err)
		}
	})
}

// At startup, the node makes its files accessible only to their owner. It does not change unrelated
// files or a directory that contains them.
func TestStartRestrictsOwnFiles(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, foreign := range []bool{false, true} {
			m := single(t, nil)
			m.halt(t)
			dump := filepath.Join(m.cfg.Dir, "dump.rdb")
			if foreign {
				if err := os.WriteFile(dump, nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			open := map[string]fs.FileMode{m.cfg.Dir: 0o750, filepath.Join(m.cfg.Dir, "raft"): 0o755, filepath.Join(m.cfg.Dir, "raft", "stable.db"): 0o640, dump: 0o644}
			for path, mode := range open {
				if err := os.Chmod(path, mode); err != nil && path != dump {
					t.Fatal(err)
				}
			}
			if err := m.start(); err != nil {
				t.Fatal(err)
			}
			for path, mode := range open {
				info, err := os.Stat(path)
				if err != nil {
					continue // the unrelated file does not exist
				}
				if kept := foreign && (path == dump || path == m.cfg.Dir); (info.Mode().Perm() == mode) != kept || !kept && info.Mode().Perm()&0o077 != 0 {
					t.Errorf("foreign=%v: %s has %v", foreign, path, info.Mode())
				}
			}
		}
	})
}

// Nodes with different keys form one cluster, and a lagging node can install another node's
// snapshot.
func TestSnapshotReachesNodeWithAnotherKey(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		keys := map[string]string{"n1": mustKey(t, "\x01"), "n2": mustKey(t, "\x02"), "n3": mustKey(t, "\x03")}
		c := startCluster(t, func(cfg *raftnode.Config) {
			// Use bolt, which never serves entries that were truncated.
			cfg.Log.Store, cfg.Log.TrailingBytes = raftnode.LogStoreBolt, 1
			cfg.EncryptionKeyFile = keys[cfg.NodeID]
		})
		m := c.members["n3"]
		c.put("k", "old")
		c.awaitValue(m, "k", "old")
		c.kill(m.id)
		l := c.leader()
		for range 300 {
			l.node.Apply([]byte("k=new"), time.Second)
		}
		c.put("last", "1")
		for _, other := range c.live() {
			c.awaitValue(other, "last", "1")
			if err := other.node.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.start(m.id)
		c.awaitValue(m, "last", "1")
		if !installed(m.cfg.Dir) {
			t.Error("no snapshot was installed")
		}
	})
}
