package backup_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// A partitioned master's files contain uncommitted entries. Backing up those files to the cluster's
// backup location does not affect the cluster's own backups.
func TestOfflineBackupIsKeptSeparate(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	var logs bytes.Buffer
	h := &history{first: 1, last: 10, term: 1}
	if _, err := writer(target, &logs).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	alone := &history{first: 1, last: 15, term: 1}
	for range 2 {
		w := writer(target, &logs)
		w.Copied = true
		if _, err := w.Save(t.Context(), alone); err != nil {
			t.Fatal(err)
		}
		alone.last += 2
	}
	for range 2 {
		h.last, h.term = h.last+20, h.term+1
		next := &spliced{h, 10}
		if _, err := writer(target, &logs).Save(t.Context(), next); err != nil {
			t.Fatal(err)
		}
		h.term--
	}
	all, err := listBackups(t.Context(), target)
	if err != nil || len(all) != 2 || logs.Len() > 0 {
		t.Fatalf("%+v, %v, logged %q", all, err, logs.String())
	}
	for at := range int64(20) {
		if b, err := backup.Choose(all, timeOf(10)+1000*at); err != nil || b.Copied {
			t.Errorf("%d s later: got %+v, %v", at, b, err)
		}
	}
}

// A clone and a cluster whose disks were rolled back both find a backup that is not part of their
// log. They write nothing, on any master, until the operator moves that backup away.
func TestDifferentHistoryIsRefused(t *testing.T) {
	for name, other := range map[string]backup.Source{
		"shorter log":              &history{first: 1, last: 25, term: 1},
		"other term":               &history{first: 1, last: 40, term: 2},
		"same term, later times":   jumped(&history{first: 1, last: 40, term: 1}, 11),
		"same term, faster":        slowed(&history{first: 1, last: 900, term: 1}, 20, 10),
		"compacted since the fork": slowed(&history{first: 50, last: 900, term: 1, kept: []uint64{60}}, 20, 10),
	} {
		t.Run(name, func(t *testing.T) {
			dir := testkit.MemoryDir(t)
			target := open(t, dir)
			original, h := writer(target, io.Discard), &history{first: 1, term: 1}
			for _, h.last = range []uint64{10, 30} {
				save(t, original, h)
			}
			before, w := paths(t, dir), writer(target, io.Discard)
			for _, w := range []*backup.Writer{w, w, writer(target, io.Discard)} {
				if p, err := trySave(t, w, other); !errors.Is(err, backup.ErrConflict) || p.Restorable != 0 {
					t.Errorf("got %+v, %v; want a conflict", p, err)
				}
			}
			if after := paths(t, dir); !slices.Equal(after, before) {
				t.Errorf("the files changed from %q to %q", before, after)
			}
			h.last++
			save(t, original, h)
			if err := os.Rename(filepath.Join(dir, "c1"), filepath.Join(testkit.MemoryDir(t), "c1")); err != nil {
				t.Fatal(err)
			}
			if p := save(t, w, other); p.Restorable == 0 {
				t.Errorf("after the backup was moved away: %+v", p)
			}
		})
	}
}

// If a clone extends the backup first, the original cluster refuses to save, although its writer
// is already running.
func TestRunningWriterNoticesClone(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	w, h := writer(target, io.Discard), &history{first: 1, last: 10, term: 1}
	save(t, w, h)
	save(t, writer(target, io.Discard), slowed(&history{first: 1, last: 15, term: 1}, 10, 300))
	h.last = 20
	if p, err := trySave(t, w, h); !errors.Is(err, backup.ErrConflict) || p.Restorable != 0 {
		t.Errorf("got %+v, %v; want a conflict", p, err)
	}
}

// slowed returns a copy of h whose entries, starting at the given index, are spaced by the given
// number of milliseconds.
func slowed(h *history, from uint64, every int64) *retimed {
	return &retimed{h, func(index uint64) int64 {
		return timeOf(min(index, from)) + int64(index-min(index, from))*every
	}}
}

// spliced is a log whose entries belong to term 1 up to a given index.
type spliced struct {
	*history
	to uint64
}

func (s *spliced) Entry(index uint64) (backup.Entry, error) {
	e, err := s.history.Entry(index)
	if index <= s.to {
		e.Term = 1
	}
	return e, err
}
