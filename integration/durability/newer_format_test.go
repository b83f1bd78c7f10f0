package durability_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash/crc64"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/raftfsm"
)

// P1, P7: a node rejects a data directory whose identity file, snapshot or log was written by a
// newer release. It exits with a message and a nonzero code, and leaves the directory unchanged.
func TestNewerDataDirectoryIsRejected(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		update  func(t testing.TB, dir string) // simulates the other release's changes
		message string
	}{
		"identity": {newerIdentity, "written by a newer release"},
		"obsolete": {obsoleteIdentity, "written by a pre-release version"},
		"snapshot": {newerSnapshot, "requires a newer release"},
		"entry":    {newerEntry, "requires a newer release"},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			cluster := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1})
			n := cluster.Nodes[0]
			m := harness.DialMaster(t, cluster)
			for range 2 { // Raft retains two snapshots and falls back to the older one
				m.MustDo(t, "SET", "k", "v")
				m.MustDo(t, "SAVE")
			}
			m.MustDo(t, "SET", "k", "v")
			n.Kill9()
			c.update(t, n.DataDir)
			before := contents(t, n.DataDir)
			for range 2 { // the first failed start must not affect the second
				harness.ExpectStartupFailure(t, n, c.message)
				if !n.LogContains("level=ERROR", c.message) {
					t.Error("the reason was not logged at level ERROR")
				}
				compareContents(t, before, contents(t, n.DataDir))
			}
		})
	}
}

// compareContents fails the test if any file was changed, removed or added. It ignores the apply
// marker, which is updated on every startup.
func compareContents(t testing.TB, before, after map[string]string) {
	t.Helper()
	for _, files := range []map[string]string{before, after} {
		maps.DeleteFunc(files, func(path, _ string) bool { return filepath.Base(path) == "apply-marker" })
	}
	if len(before) < 4 {
		t.Fatalf("only %d files to compare: %v", len(before), before)
	}
	for name, sum := range before {
		if after[name] != sum {
			t.Errorf("%s was changed or removed", name)
		}
	}
	for name := range after {
		if _, was := before[name]; !was {
			t.Errorf("%s was added", name)
		}
	}
}

// contents returns the checksums of all files under dir. Opening a Bolt file modifies it, so for
// those the checksum covers only the keys and values.
func contents(t testing.TB, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		var text []byte
		// Every .db file except stable.db is a Bolt file.
		if filepath.Ext(path) == ".db" && entry.Name() != "stable.db" {
			text, err = boltContents(path)
		} else {
			text, err = os.ReadFile(path)
		}
		all[name] = fmt.Sprintf("%x", sha256.Sum256(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// boltContents returns the buckets, keys and values of a bolt file in order.
func boltContents(path string) ([]byte, error) {
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	var all []byte
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			all = fmt.Appendf(all, "bucket %q\n", name)
			return b.ForEach(func(k, v []byte) error {
				all = fmt.Appendf(all, "%q %q\n", k, v)
				return nil
			})
		})
	})
	return all, err
}

// newerIdentity raises the directory's format version.
func newerIdentity(t testing.TB, dir string) {
	t.Helper()
	editJSON(t, filepath.Join(dir, "node.json"), func(fields map[string]any) { fields["format"] = 99 })
}

// obsoleteIdentity sets the directory's format version to one that was dropped before the first
// release.
func obsoleteIdentity(t testing.TB, dir string) {
	t.Helper()
	editJSON(t, filepath.Join(dir, "node.json"), func(fields map[string]any) { fields["format"] = 1 })
}

// newerSnapshot raises the format version of the latest snapshot.
func newerSnapshot(t testing.TB, dir string) {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "raft", "snapshots", "*", "state.bin"))
	if err != nil || len(found) == 0 {
		t.Fatalf("no snapshot: %v", err)
	}
	path := slices.Max(found)
	stream, err := os.ReadFile(path)
	if err != nil || !bytes.HasPrefix(stream, []byte("HOLDFAST\x04")) {
		t.Fatalf("%s is not in the current snapshot format: %v", path, err)
	}
	stream[8]++
	if err := os.WriteFile(path, stream, 0o600); err != nil {
		t.Fatal(err)
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA)) // Raft stores the checksum in meta.json
	_, _ = sum.Write(stream)
	editJSON(t, filepath.Join(filepath.Dir(path), "meta.json"), func(fields map[string]any) { fields["CRC"] = sum.Sum(nil) })
}

// newerEntry appends a copy of the last log entry, with its apply level raised by one.
func newerEntry(t testing.TB, dir string) {
	t.Helper()
	log := openLog(t, dir)
	defer log.Close()
	last, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	var entry raft.Log
	if err := log.GetLog(last, &entry); err != nil || entry.Type != raft.LogCommand || entry.Data[1] > raftfsm.Level {
		t.Fatalf("last entry is not a command at the current apply level: %v, %v", entry.Type, err)
	}
	entry.Index++
	entry.Data[1] = raftfsm.Level + 1
	entry.Extensions = nil
	raftlog.Sign([]*raft.Log{&entry})
	if err := log.StoreLog(&entry); err != nil {
		t.Fatal(err)
	}
}

func editJSON(t testing.TB, path string, edit func(fields map[string]any)) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	fields := map[string]any{}
	if err := json.Unmarshal(text, &fields); err != nil {
		t.Fatal(err)
	}
	edit(fields)
	if text, err = json.Marshal(fields); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// openLog opens the log in the data directory of a stopped node.
func openLog(t testing.TB, dataDir string) *wal.WAL {
	t.Helper()
	log, err := wal.Open(filepath.Join(dataDir, "raft", "wal"), wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		t.Fatal(err)
	}
	return log
}
