package backup_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// faultyStore hides one file from listings and starts failing after a set number of deletions.
type faultyStore struct {
	backup.Store
	hides   string
	removes int64
	tried   atomic.Int64
}

func (s *faultyStore) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	return s.Store.List(ctx, dir, func(name string, size int64) {
		if path.Base(name) != s.hides {
			found(name, size)
		}
	})
}

func (s *faultyStore) Remove(ctx context.Context, name string) error {
	if s.tried.Add(1) > s.removes {
		return errStore
	}
	return s.Store.Remove(ctx, name)
}

// A cluster-wide clock jump of one year does not make any backup obsolete.
func TestClockJumpPrunesNothing(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 100, term: 1}
	for h.last < 2000 {
		if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last += 100
	}
	late := jumped(h, h.last)
	for range 5 {
		h.last += 100
		if _, err := writer(target, io.Discard).Save(t.Context(), late); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := backup.Prune(t.Context(), target, "c1", time.Hour); n != 0 || err != nil {
		t.Errorf("pruned %d files, %v", n, err)
	}
	if n, err := backup.Prune(t.Context(), target, "c1", 20*time.Minute); n == 0 || err != nil {
		t.Errorf("pruned %d files, %v", n, err)
	}
	if err := h.check(target, nil, timeOf(1500)); err != nil {
		t.Error(err)
	}
}

// retimed is a log with custom entry times.
type retimed struct {
	*history
	at func(index uint64) int64
}

func (r *retimed) Entry(index uint64) (backup.Entry, error) {
	e, err := r.history.Entry(index)
	e.At = r.at(index)
	return e, err
}

func (r *retimed) Snapshot(ctx context.Context, again bool) (*backup.Snapshot, error) {
	s, err := r.history.Snapshot(ctx, again)
	s.At = r.at(s.Index)
	return s, err
}

func (r *retimed) SnapshotBefore(index uint64) (*backup.Snapshot, error) {
	s, err := r.history.SnapshotBefore(index)
	if err == nil {
		s.At = r.at(s.Index)
	}
	return s, err
}

// jumped returns a log whose clock jumps forward by a year at the given index.
func jumped(h *history, from uint64) *retimed {
	return &retimed{h, func(index uint64) int64 {
		if index < from {
			return timeOf(index)
		}
		return timeOf(index) + (365 * 24 * time.Hour).Milliseconds()
	}}
}

// Pruning preserves the retention period, plus at most one older snapshot and its log. Files left
// by an interrupted writer are deleted after a day.
func TestPrunePreservesRetentionPeriod(t *testing.T) {
	testkit.SkipIfRace(t)
	const day = 24 * 3600 // log entries per day, at one entry per second
	dir := testkit.MemoryDir(t)
	target := open(t, dir)
	w := writer(target, io.Discard)
	w.Every = 12 * time.Hour
	h := &history{first: 1, last: 10, term: 1, large: 10}
	for range 20 {
		if _, err := w.Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last += day / 6
	}
	h.last -= day / 6
	if n, err := backup.Prune(t.Context(), target, "c2", time.Hour); n != 0 || err != nil {
		t.Errorf("pruning another cluster: %d files, %v", n, err)
	}
	files := paths(t, dir)
	seen := &countingStore{Store: target}
	next := writer(seen, io.Discard)
	next.Every = w.Every
	if _, err := next.Save(t.Context(), h); err != nil {
		t.Error(err)
	}
	if n := int(seen.names.Load()); n == 0 || n > len(files)/2 {
		t.Errorf("new master listed %d of %d files, want only those of the last day", n, len(files))
	}
	part := files[slices.IndexFunc(files, func(path string) bool { return strings.Contains(path, "part-") })]
	left := part[:len(part)-4] + "0000" // a leftover part with a different checksum
	for _, path := range []string{left, part + ".tmp"} {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	whole := func() {
		t.Helper()
		if c := catalog(t, target); len(c.Holes)+len(c.Incomplete) > 0 {
			t.Errorf("pruning looks like damage: %v, %v", c.Holes, c.Incomplete)
		}
		for at := timeOf(h.last - day); at <= timeOf(h.last); at += 4 * 3_600_000 {
			if err := h.check(target, nil, at); err != nil {
				t.Error(err)
			}
		}
	}
	for _, path := range files {
		if strings.Contains(path, "part-") { // simulate a listing that temporarily omits this part
			if _, err := backup.Prune(t.Context(), &faultyStore{Store: target, hides: filepath.Base(path), removes: 1}, "c1", 24*time.Hour); err != nil && !errors.Is(err, errStore) {
				t.Error(err)
			}
			whole()
		}
	}
	for removed := 1; removed > 0; whole() { // each run is interrupted after deleting one file
		var err error
		if removed, err = backup.Prune(t.Context(), &faultyStore{Store: target, removes: 1}, "c1", 24*time.Hour); err != nil && !errors.Is(err, errStore) {
			t.Fatal(err)
		}
	}
	if err := h.check(target, nil, timeOf(h.last-day-day/2-1)); err == nil || !strings.Contains(err.Error(), "the backups only go back to") {
		t.Errorf("before the retention period: %v", err)
	}
	for _, path := range paths(t, dir) {
		if path == left || strings.HasSuffix(path, ".tmp") {
			t.Errorf("%s was not deleted", path)
		}
	}
	if n, err := backup.Prune(t.Context(), target, "c1", 24*time.Hour); n != 0 || err != nil {
		t.Errorf("second run: %d files, %v", n, err)
	}
	w = writer(target, io.Discard)
	if _, err := w.Save(t.Context(), h); err != nil {
		t.Error(err)
	}
	if list, err := listBackups(t.Context(), target); err != nil || len(list) != 1 {
		t.Errorf("%+v, %v", list, err)
	}
}
