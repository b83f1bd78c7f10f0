package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// deleteRecorder is a store that records the largest DeleteRange.
type deleteRecorder struct {
	Store
	largest uint64
}

func (r *deleteRecorder) DeleteRange(first, last uint64) error {
	r.largest = max(r.largest, last-first+1)
	return r.Store.DeleteRange(first, last)
}

// Entries that Raft has deleted stay on disk, hidden from Raft, for as long as retention requires.
// However, they are removed when Raft deletes its entire log.
func TestHiddenEntries(t *testing.T) {
	for _, kind := range []string{WAL, Bolt} {
		t.Run(kind, func(t *testing.T) {
			var failed error
			s := mustOpen(t, kind, t.TempDir(), &failed)
			defer s.disk.Close()
			oldest := uint64(1)
			s.cfg.Oldest, s.cfg.TrimBatch = func() uint64 { return oldest }, 3
			removals := &deleteRecorder{Store: s.disk}
			s.disk = removals
			firsts := func(want, wantHidden uint64) {
				t.Helper()
				seen, err := s.FirstIndex()
				hidden, otherErr := s.disk.FirstIndex()
				if err != nil || otherErr != nil || seen != want || hidden != wantHidden {
					t.Errorf("first visible index %d, first stored index %d, errors %v, %v; want %d, %d", seen, hidden, err, otherErr, want, wantHidden)
				}
			}
			must(t, s.StoreLogs(entries(1, 30)))
			must(t, s.DeleteRange(1, 10))
			firsts(11, 1)
			s.Start()
			if err := s.GetLog(10, new(raft.Log)); err != raft.ErrLogNotFound { //nolint:errorlint // Raft compares with ==
				t.Errorf("a hidden entry: %v", err)
			}
			oldest = 5
			must(t, s.Trim())
			firsts(11, 5)
			oldest = 25
			must(t, s.DeleteRange(11, 20))
			firsts(21, 21)
			if removals.largest != 3 {
				t.Errorf("removed up to %d entries at a time, want 3", removals.largest)
			}
			oldest = 21
			must(t, s.DeleteRange(21, 22))
			firsts(23, 21)
			must(t, s.DeleteRange(28, 30)) // conflicts with a new leader's log
			firsts(23, 21)
			must(t, s.DeleteRange(23, 27)) // a leader's snapshot replaces the log
			firsts(0, 0)
			must(t, s.StoreLogs([]*raft.Log{{Index: 40, Term: 2}}))
			firsts(40, 40)
			if failed != nil {
				t.Error(failed)
			}
		})
	}
}

// A crash may leave a new tail segment listed but not yet created.
func TestHistoryWithoutTailSegment(t *testing.T) {
	dir := t.TempDir()
	disk, err := openWithKey(WAL, dir, nil)
	must(t, err)
	must(t, disk.Close())
	list, err := filepath.Glob(filepath.Join(dir, WALDir, "*.wal"))
	must(t, err)
	must(t, os.Remove(list[0]))
	h, err := OpenHistory(TestDriver, WAL, dir, nil, hclog.NewNullLogger())
	must(t, err)
	must(t, h.Close())
}

func TestDirectoryNameWithGlobCharacters(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data[1]*", "raft")
	must(t, os.MkdirAll(dir, 0o700))
	disk, err := openWithKey(WAL, dir, nil)
	must(t, err)
	must(t, errors.Join(disk.StoreLogs(entries(1, 9)), disk.Close()))
	snaps, err := OpenSnapshots(dir, nil, hclog.NewNullLogger())
	must(t, err)
	_, trans := raft.NewInmemTransport("")
	sink, err := snaps.Create(1, 5, 1, members, 1, trans)
	must(t, err)
	must(t, sink.Close())
	h, err := OpenHistory(TestDriver, WAL, dir, nil, hclog.NewNullLogger())
	must(t, err)
	defer h.Close()
	if list, err := h.Snapshots().List(); err != nil || len(list) != 1 || Segments(dir) != 1 {
		t.Errorf("%d snapshots, %v, and %d segments; want one of each", len(list), err, Segments(dir))
	}
	path := filepath.Join(dir, snapshotDir, sink.ID(), metaFile)
	must(t, os.WriteFile(path, bytes.Replace(mustFiles(t, filepath.Dir(path))[path], []byte("1"), []byte("2"), 1), 0o600))
	if _, err := OpenSnapshots(dir, nil, hclog.NewNullLogger()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("corrupt metadata: %v", err)
	}
}
