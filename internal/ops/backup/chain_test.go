package backup_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// trySave calls w.Save and returns the last progress that it reported.
func trySave(t *testing.T, w *backup.Writer, from backup.Source) (last backup.Progress, err error) {
	t.Helper()
	w.Notify = func(p backup.Progress) { last = p }
	_, err = w.Save(t.Context(), from)
	return last, err
}

func save(t *testing.T, w *backup.Writer, from backup.Source) backup.Progress {
	t.Helper()
	p, err := trySave(t, w, from)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func catalog(t *testing.T, s backup.Store) backup.Catalog {
	t.Helper()
	c, err := backup.List(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// findFile returns the path of the file under dir whose name starts with prefix.
func findFile(t *testing.T, dir, prefix string) string {
	t.Helper()
	files := paths(t, dir)
	i := slices.IndexFunc(files, func(path string) bool { return strings.HasPrefix(filepath.Base(path), prefix) })
	if i < 0 {
		t.Fatalf("no file %s in %q", prefix, files)
	}
	return files[i]
}

// saveChain saves a snapshot at entry 10, and a log file for every ten entries up to the given one.
// A second snapshot follows at entry 60.
func saveChain(t *testing.T, last uint64) (dir string, w *backup.Writer, h *history) {
	t.Helper()
	dir = testkit.MemoryDir(t)
	w, h = writer(open(t, dir), io.Discard), &history{first: 1, term: 1}
	for h.last < last {
		h.last += 10
		save(t, w, h)
	}
	return dir, w, h
}

// Whichever file is lost, both the running writer and a new one report how far the chain reaches
// until they have repaired it.
func TestLostFileIsReportedAndRepaired(t *testing.T) {
	for _, c := range []struct {
		name, lost string
		compacted  bool   // the log no longer has the lost entries
		end        int64  // end of the broken chain
		from       uint64 // first restorable entry after the repair
	}{
		{"log file", "log-000000000021", false, timeOf(20), 10},
		{"log file, compacted", "log-000000000021", true, 0, 50},
		{"snapshot part", "part-", false, 0, 50},
		{"manifest", "state-", false, 0, 50},
	} {
		for _, master := range []string{"same master", "new master"} {
			t.Run(c.name+", "+master, func(t *testing.T) {
				dir, w, h := saveChain(t, 40)
				target := w.Store
				if err := os.Remove(findFile(t, dir, c.lost)); err != nil {
					t.Fatal(err)
				}
				if holes := catalog(t, target).Holes; len(holes) != 1 || holes[0].To != timeOf(40) {
					t.Errorf("holes: %+v", holes)
				}
				if h.last = 50; c.compacted {
					h.first = 45
				}
				if master == "new master" {
					w = writer(target, io.Discard)
				}
				w.Store = &rejectingStore{target, ""}
				if p, err := trySave(t, w, h); err == nil || !p.Broken || p.Restorable != c.end {
					t.Errorf("before the repair: %+v, %v", p, err)
				}
				w.Store = target
				if p := save(t, w, h); p.Broken || p.Restorable != timeOf(50) || (p.Gap.To != 0) != c.compacted {
					t.Errorf("after the repair: %+v", p)
				}
				for index := c.from; index <= h.last; index += 5 {
					if err := h.check(target, nil, timeOf(index)); err != nil {
						t.Error(err)
					}
				}
				if holes := catalog(t, target).Holes; (len(holes) > 0) != c.compacted {
					t.Errorf("holes after the repair: %+v", holes)
				}
			})
		}
	}
}

// A lost log file is a hole even if a snapshot follows it directly.
func TestHoleBeforeSnapshotIsListed(t *testing.T) {
	dir, w, _ := saveChain(t, 70)
	if err := os.Remove(findFile(t, dir, "log-000000000051")); err != nil {
		t.Fatal(err)
	}
	want := []backup.Gap{{Cluster: "c1", From: timeOf(50), To: timeOf(60) - 1}}
	if got := catalog(t, w.Store).Holes; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestCheckFindsNewestRestorableInstant(t *testing.T) {
	for corrupt, want := range map[string]int64{
		"log-000000000021":               timeOf(80), // the second snapshot does not need it
		"log-000000000071":               timeOf(70),
		"part-000000000001-000000000060": timeOf(60) - 1,
	} {
		dir, w, _ := saveChain(t, 80)
		if err := os.WriteFile(findFile(t, dir, corrupt), []byte("garbage"), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := catalog(t, w.Store).Backups[0].Check(t.Context(), w.Store)
		if got != want || !errors.Is(err, backup.ErrCorrupt) {
			t.Errorf("%s: got %d, %v; want %d", corrupt, got, err, want)
		}
	}
}

// Any change of recipients starts a new backup that overlaps the previous one. Their order does not
// matter.
func TestNewRecipientsStartNewBackup(t *testing.T) {
	a, errA := age.GenerateX25519Identity()
	b, errB := age.GenerateX25519Identity()
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	target, h := open(t, testkit.MemoryDir(t)), &history{first: 1, term: 1, kept: []uint64{5}}
	for i, step := range []struct {
		keys    []*age.X25519Identity
		backups int
	}{{nil, 1}, {[]*age.X25519Identity{a}, 2}, {[]*age.X25519Identity{b}, 3}, {[]*age.X25519Identity{a, b}, 4}, {[]*age.X25519Identity{b, a}, 4}, {nil, 4}} {
		h.last += 10
		w, keys := writer(target, io.Discard), backup.Keys(nil)
		for _, key := range step.keys {
			w.To, keys = append(w.To, key.Recipient()), backup.Keys{key}
		}
		if p := save(t, w, h); p != (backup.Progress{Restorable: timeOf(h.last)}) {
			t.Errorf("step %d: %+v", i, p)
		}
		if err := h.check(target, keys, timeOf(h.last)); err != nil {
			t.Errorf("step %d: %v", i, err)
		}
		if n := len(catalog(t, target).Backups); n != step.backups {
			t.Errorf("step %d: got %d backups, want %d", i, n, step.backups)
		}
	}
}

// A long chain is audited less often than a short one, but a lost file is still noticed.
func TestAuditsOfLongChainAreSpreadOut(t *testing.T) {
	dir, w, h := saveChain(t, 20)
	// Leftover temporary files make the listing long without thousands of saves.
	log := findFile(t, dir, "log-")
	for i := range 2000 {
		if err := os.WriteFile(fmt.Sprintf("%s%08x.tmp", log[:len(log)-8], i), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	save(t, w, h)
	if err := os.Remove(log); err != nil {
		t.Fatal(err)
	}
	w.Store = &rejectingStore{w.Store, ""}
	for i, want := range []bool{false, false, true} {
		if p, _ := trySave(t, w, h); p.Broken != want {
			t.Errorf("save %d: %+v", i, p)
		}
	}
}
