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

// The files of a master that was cut off have entries that were never committed. Saved beside the backups of its
// cluster they change nothing about these.
func TestFilesOfOneNodeStandAside(t *testing.T) {
	place := open(t, testkit.MemoryDir(t))
	var journal bytes.Buffer
	h := &history{first: 1, last: 10, term: 1}
	if _, err := writer(place, &journal).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	alone := &history{first: 1, last: 15, term: 1}
	for range 2 {
		w := writer(place, &journal)
		w.Copied = true
		if _, err := w.Save(t.Context(), alone); err != nil {
			t.Fatal(err)
		}
		alone.last += 2
	}
	for range 2 {
		h.last, h.term = h.last+20, h.term+1
		next := &spliced{h, 10}
		if _, err := writer(place, &journal).Save(t.Context(), next); err != nil {
			t.Fatal(err)
		}
		h.term--
	}
	all, err := backup.List(t.Context(), place)
	if err != nil || len(all) != 2 || journal.Len() > 0 {
		t.Fatalf("%+v, %v, logged is %q", all, err, journal.String())
	}
	for at := range int64(20) {
		if b, err := backup.Choose(all, timeOf(10)+1000*at); err != nil || b.Copied {
			t.Errorf("%d s later: got %+v, %v", at, b, err)
		}
	}
}

// All disks of a cluster were set back to an earlier copy. Its clock goes on from there for a moment, and then jumps.
// What has happened after the copy was made is in the backup from before.
func TestDisksThatWereSetBackHideNothing(t *testing.T) {
	place := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	for range 3 {
		if _, err := writer(place, io.Discard).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last += 10
	}
	h.last -= 10
	back := jumped(&history{first: 1, last: 12, term: 2}, 13)
	for range 3 { // each by another master
		if _, err := writer(place, io.Discard).Save(t.Context(), back); err != nil {
			t.Fatal(err)
		}
		back.last += 10
	}
	all, err := backup.List(t.Context(), place)
	if err != nil || len(all) != 2 {
		t.Fatalf("%+v, %v", all, err)
	}
	for at, end := range map[int64]int64{timeOf(10): timeOf(30), timeOf(12): timeOf(30), timeOf(30): timeOf(30), back.at(20): back.at(32)} {
		if b, err := backup.Choose(all, at); err != nil || b.To != end {
			t.Errorf("%d is restored from the backup that ends at %d, %v; want %d", at, b.To, err, end)
		}
	}
}

// All disks of a cluster were set back. Before its new master has saved anything its log is as long as the old one
// was, with the same terms. It does not go on with the old backup.
func TestTheSameTermIsNotTheSameLog(t *testing.T) {
	place := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	if _, err := writer(place, io.Discard).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	h.last = 30
	if _, err := writer(place, io.Discard).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	if _, err := writer(place, io.Discard).Save(t.Context(), jumped(&history{first: 1, last: 40, term: 1}, 11)); err != nil {
		t.Fatal(err)
	}
	if all, err := backup.List(t.Context(), place); err != nil || len(all) != 2 || all[0].To != timeOf(30) {
		t.Errorf("%+v, %v", all, err)
	}
}

// slowed is a log with fewer entries in the same time from an entry on: one in each so many ms.
func slowed(h *history, from uint64, every int64) *retimed {
	return &retimed{h, func(index uint64) int64 {
		return timeOf(min(index, from)) + int64(index-min(index, from))*every
	}}
}

// Somebody copies the disks of a cluster and starts both. Both save to the same place, with the same id. The copy
// notices that, whether it goes on with the backup or has begun one, and goes aside, however much more or less than the
// cluster it has to save. What both have saved is whole, from the first moment on.
func TestACopyOfTheDisksGoesAside(t *testing.T) {
	for name, c := range map[string]struct{ behind, more uint64 }{
		"the same backup": {0, 8}, "another backup": {5, 8}, "a busy copy": {0, 8000},
	} {
		t.Run(name, func(t *testing.T) {
			behind := c.behind
			place := open(t, testkit.MemoryDir(t))
			var journal, copied bytes.Buffer
			h := &history{first: 1, last: 10, term: 1, kept: []uint64{10}}
			w := writer(place, &journal)
			save := func(w *backup.Writer, from backup.Source) {
				t.Helper()
				if _, err := w.Save(t.Context(), from); err != nil {
					t.Fatal(err)
				}
			}
			save(w, h)
			h.last = 20
			save(w, h)
			twin := slowed(&history{first: 1, last: 20 - behind, term: 1, kept: []uint64{10}}, 20-behind, 720_000/int64(c.more))
			second := writer(place, &copied)
			for range 5 {
				save(second, twin)
				h.last, twin.last = h.last+700, twin.last+c.more
				save(w, h)
			}
			if n := strings.Count(journal.String(), "the other one goes aside"); (n == 1) != (behind == 0) || strings.Contains(journal.String(), "gap") ||
				strings.Count(copied.String(), "This one goes on apart") != 1 {
				t.Errorf("logged are %q and %q", journal.String(), copied.String())
			}
			journal.Reset()
			copied.Reset()
			for range 2 { // by new masters
				h.last, twin.last = h.last+700, twin.last+c.more
				save(writer(place, &copied), twin)
				save(writer(place, &journal), h)
			}
			if journal.Len()+copied.Len() > 0 {
				t.Errorf("new masters have logged %q and %q", journal.String(), copied.String())
			}
			all, err := backup.List(t.Context(), place)
			if err != nil {
				t.Fatal(err)
			}
			apart := slices.DeleteFunc(slices.Clone(all), func(b backup.Backup) bool { return b.Cluster == "c1" })
			if len(apart) != 1 || apart[0].From != timeOf(10) || apart[0].To != twin.at(twin.last) || !strings.HasPrefix(apart[0].Cluster, "c1.") {
				t.Errorf("apart are %+v", apart)
			}
			all = slices.DeleteFunc(all, func(b backup.Backup) bool { return b.Cluster != "c1" })
			for index := uint64(10); index <= h.last; index += 100 {
				b, err := backup.Choose(all, timeOf(index))
				if err != nil {
					t.Fatal(err)
				}
				if p := b.Before(timeOf(index), place, nil); b.To != timeOf(h.last) || p.At != timeOf(p.Index) {
					t.Errorf("%d is restored from the state of %d, in a backup until %d", index, p.Index, b.To)
				}
			}
		})
	}
}

// spliced is a log whose entries up to an index are those of the first term.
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
