package raftlog

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Files left behind by failed snapshots are removed when the next snapshot ends, whether or not it
// succeeds. Snapshots in progress and unrelated files are left alone.
func TestUnfinishedSnapshotsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	s, err := OpenSnapshots(dir, nil, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("")
	begin := func(index uint64) raft.SnapshotSink {
		t.Helper()
		sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		_, err = sink.Write([]byte("state"))
		must(t, err)
		return sink
	}
	index := uint64(3)
	for name, end := range map[string]func() error{
		"finished": begin(1).Close,
		"canceled": begin(2).Cancel,
		"rejected": func() error {
			if sink, err := s.Create(99, 3, 1, raft.Configuration{}, 1, trans); err == nil {
				t.Errorf("created snapshot %v with an unknown version", sink.ID())
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			left := []string{"1-7-1700000000000.tmp/state.bin", "1-7-1700000000000.tmp/meta.json", "1-6-1700000000000/state.bin"}
			kept := []string{"notes.tmp/meta.json", "lost+found/file"}
			for _, name := range slices.Concat(left, kept) {
				path := filepath.Join(s.dir, name)
				must(t, os.MkdirAll(filepath.Dir(path), 0o700))
				must(t, os.WriteFile(path, nil, 0o600))
			}
			index++
			written := begin(index)
			must(t, end())
			for _, name := range left {
				if _, err := fs.Stat(os.DirFS(s.dir), filepath.Dir(name)); err == nil {
					t.Errorf("%s is still there", name)
				}
			}
			for _, name := range kept {
				if _, err := fs.Stat(os.DirFS(s.dir), name); err != nil {
					t.Error(err)
				}
			}
			must(t, written.Close())
			if list, err := s.List(); err != nil || len(list) == 0 || list[0].ID != written.ID() {
				t.Errorf("the snapshot in progress is not the newest of %v, %v", list, err)
			}
		})
	}
}

// A snapshot stays fully readable after newer ones replace it, and is removed when its last reader
// closes.
func TestOpenSnapshotSurvivesPruning(t *testing.T) {
	s, err := OpenSnapshots(t.TempDir(), nil, hclog.NewNullLogger())
	must(t, err)
	_, trans := raft.NewInmemTransport("")
	state := make([]byte, 17<<20) // large enough that removal truncates the file first
	create := func(index uint64) {
		t.Helper()
		sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, trans)
		must(t, err)
		_, err = sink.Write(state)
		must(t, errors.Join(err, sink.Close(), sink.Close()))
	}
	create(1)
	_, one, err := s.OpenNewest()
	must(t, err)
	_, other, err := s.OpenNewest()
	must(t, err)
	for index := range uint64(3) {
		create(2 + index)
	}
	must(t, one.Close())
	if err := one.Close(); err == nil {
		t.Error("the second Close succeeded")
	}
	if got, err := io.ReadAll(other); err != nil || len(got) != len(state) {
		t.Errorf("read %d bytes of %d: %v", len(got), len(state), err)
	}
	must(t, other.Close())
	list, err := s.List()
	if err != nil || len(list) != MinSnapshots {
		t.Fatalf("snapshots: %v, %v", list, err)
	}
	// Two callers may pick the same snapshots.
	must(t, errors.Join(s.remove(list[1:]), s.remove(list[1:])))
	if list, err := os.ReadDir(s.dir); err != nil || len(list) != 1 {
		t.Errorf("directory entries: %v, %v", list, err)
	}
}

// Snapshots of the same index have different names, however quickly they follow each other.
func TestSnapshotNamesAreUnique(t *testing.T) {
	s, err := OpenSnapshots(t.TempDir(), nil, hclog.NewNullLogger())
	must(t, err)
	_, trans := raft.NewInmemTransport("")
	seen := map[string]bool{}
	for range 20 {
		sink, err := s.Create(1, 1, 1, raft.Configuration{}, 1, trans)
		must(t, err)
		if seen[sink.ID()] {
			t.Fatalf("two snapshots are named %s", sink.ID())
		}
		seen[sink.ID()] = true
		must(t, sink.Cancel())
	}
}
