package backup_test

import (
	"bytes"
	"io"
	"slices"
	"strings"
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
	all, err := backup.List(t.Context(), target)
	if err != nil || len(all) != 2 || logs.Len() > 0 {
		t.Fatalf("%+v, %v, logged %q", all, err, logs.String())
	}
	for at := range int64(20) {
		if b, err := backup.Choose(all, timeOf(10)+1000*at); err != nil || b.Copied {
			t.Errorf("%d s later: got %+v, %v", at, b, err)
		}
	}
}

// After all disks are rolled back, cluster time briefly resumes from the rollback point and then
// jumps forward. Restores to a time after the rollback point must still use the earlier backup.
func TestDiskRollbackHidesNoBackup(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	for range 3 {
		if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last += 10
	}
	h.last -= 10
	back := jumped(&history{first: 1, last: 12, term: 2}, 13)
	for range 3 { // each new writer simulates a new master
		if _, err := writer(target, io.Discard).Save(t.Context(), back); err != nil {
			t.Fatal(err)
		}
		back.last += 10
	}
	all, err := backup.List(t.Context(), target)
	if err != nil || len(all) != 2 {
		t.Fatalf("%+v, %v", all, err)
	}
	for at, end := range map[int64]int64{timeOf(10): timeOf(30), timeOf(12): timeOf(30), timeOf(30): timeOf(30), back.at(20): back.at(32)} {
		if b, err := backup.Choose(all, at); err != nil || b.To != end {
			t.Errorf("%d is restored from the backup that ends at %d, %v; want %d", at, b.To, err, end)
		}
	}
}

// After all disks are rolled back, the log may grow back to its old length, with the same terms,
// before the new master saves anything. The new master must not append to the old backup.
func TestRolledBackLogStartsNewBackup(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	h.last = 30
	if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	if _, err := writer(target, io.Discard).Save(t.Context(), jumped(&history{first: 1, last: 40, term: 1}, 11)); err != nil {
		t.Fatal(err)
	}
	if all, err := backup.List(t.Context(), target); err != nil || len(all) != 2 || all[0].To != timeOf(30) {
		t.Errorf("%+v, %v", all, err)
	}
}

// slowed returns a copy of h whose entries, starting at the given index, are spaced by the given
// number of milliseconds.
func slowed(h *history, from uint64, every int64) *retimed {
	return &retimed{h, func(index uint64) int64 {
		return timeOf(min(index, from)) + int64(index-min(index, from))*every
	}}
}

// A cluster and a clone of its disks save to the same location under the same ID. The clone must
// detect this and switch to a new ID, regardless of its write rate and of whether it appended to
// the existing backup or started a new one. Both histories remain fully restorable.
func TestCloneSwitchesBackupID(t *testing.T) {
	for name, c := range map[string]struct{ lag, more uint64 }{
		"the same backup": {0, 8}, "another backup": {5, 8}, "a busy copy": {0, 8000},
	} {
		t.Run(name, func(t *testing.T) {
			lag := c.lag
			target := open(t, testkit.MemoryDir(t))
			var logs, copied bytes.Buffer
			h := &history{first: 1, last: 10, term: 1, kept: []uint64{10}}
			w := writer(target, &logs)
			save := func(w *backup.Writer, from backup.Source) {
				t.Helper()
				if _, err := w.Save(t.Context(), from); err != nil {
					t.Fatal(err)
				}
			}
			save(w, h)
			h.last = 20
			save(w, h)
			twin := slowed(&history{first: 1, last: 20 - lag, term: 1, kept: []uint64{10}}, 20-lag, 720_000/int64(c.more))
			second := writer(target, &copied)
			for range 5 {
				save(second, twin)
				h.last, twin.last = h.last+700, twin.last+c.more
				save(w, h)
			}
			if n := strings.Count(logs.String(), "the other cluster will change its backup ID"); (n == 1) != (lag == 0) || strings.Contains(logs.String(), "gap") ||
				strings.Count(copied.String(), "continuing under a new backup ID") != 1 {
				t.Errorf("logged %q and %q", logs.String(), copied.String())
			}
			logs.Reset()
			copied.Reset()
			for range 2 { // new writers simulate new masters in both clusters
				h.last, twin.last = h.last+700, twin.last+c.more
				save(writer(target, &copied), twin)
				save(writer(target, &logs), h)
			}
			if logs.Len()+copied.Len() > 0 {
				t.Errorf("new masters have logged %q and %q", logs.String(), copied.String())
			}
			all, err := backup.List(t.Context(), target)
			if err != nil {
				t.Fatal(err)
			}
			apart := slices.DeleteFunc(slices.Clone(all), func(b backup.Backup) bool { return b.Cluster == "c1" })
			if len(apart) != 1 || apart[0].From != timeOf(10) || apart[0].To != twin.at(twin.last) || !strings.HasPrefix(apart[0].Cluster, "c1.") {
				t.Errorf("backups of the clone: %+v", apart)
			}
			all = slices.DeleteFunc(all, func(b backup.Backup) bool { return b.Cluster != "c1" })
			for index := uint64(10); index <= h.last; index += 100 {
				b, err := backup.Choose(all, timeOf(index))
				if err != nil {
					t.Fatal(err)
				}
				if p := b.Before(timeOf(index), target, nil); b.To != timeOf(h.last) || p.At != timeOf(p.Index) {
					t.Errorf("%d is restored from snapshot %d, in a backup until %d", index, p.Index, b.To)
				}
			}
		})
	}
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
