package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// startTime is the cluster time of the first entry, in ms. Entries are one second apart.
const startTime = 1_800_000_000_000

func timeOf(index uint64) int64 { return startTime + 1000*int64(index) }

// history is a fake Source in which the entry at index i is "entry i". Its snapshots contain the
// number of entries, followed by padding.
type history struct {
	first, last uint64
	term        uint64
	large       int
	low         bool     // if set, taking a snapshot fails for lack of disk space
	made        int      // number of new snapshots taken
	broken      bool     // if set, reading entries fails
	kept        []uint64 // indexes of the retained snapshots, ascending
}

func (h *history) Last() uint64 { return h.last }

func (h *history) Entry(index uint64) (backup.Entry, error) {
	if h.broken {
		return backup.Entry{}, errDisk
	}
	if index < h.first || index > h.last {
		return backup.Entry{}, backup.ErrGone
	}
	return backup.Entry{Index: index, Term: h.term, Data: fmt.Appendf(nil, "entry %d", index), At: timeOf(index)}, nil
}

func (h *history) Snapshot(_ context.Context, again bool) (*backup.Snapshot, error) {
	if h.low {
		return nil, errors.New("the disk is low")
	}
	if !again {
		h.made++
	}
	return &backup.Snapshot{Index: h.last, Term: h.term, At: timeOf(h.last), Contents: io.NopCloser(strings.NewReader(h.state(h.last)))}, nil
}

func (h *history) SnapshotBefore(index uint64) (*backup.Snapshot, error) {
	at := slices.IndexFunc(h.kept, func(i uint64) bool { return i+1 >= h.first })
	if at < 0 {
		return nil, backup.ErrGone
	}
	for at+1 < len(h.kept) && h.kept[at+1] < index {
		at++
	}
	i := h.kept[at]
	return &backup.Snapshot{Index: i, Term: h.term, At: timeOf(i), Contents: io.NopCloser(strings.NewReader(h.state(i)))}, nil
}

func (h *history) state(index uint64) string { return fmt.Sprint(index, strings.Repeat("s", h.large)) }

// check verifies that the last snapshot saved before the given time, and the log after it, match h.
func (h *history) check(target backup.Store, keys backup.Keys, at int64) error {
	all, err := listBackups(context.Background(), target)
	if err != nil {
		return err
	}
	b, err := backup.Choose(all, at)
	if err != nil {
		return err
	}
	p := b.Before(at, target, keys)
	if p.At > at || p.At != timeOf(p.Index) {
		return fmt.Errorf("time %d: got snapshot %d at %d", at, p.Index, p.At)
	}
	contents, err := p.Open(context.Background())
	if err != nil {
		return err
	}
	defer contents.Close()
	if text, err := io.ReadAll(contents); err != nil || string(text) != h.state(p.Index) {
		return errors.Join(err, fmt.Errorf("snapshot %d has the wrong contents", p.Index))
	}
	next := p.Index + 1
	err = p.Each(context.Background(), func(e *backup.Entry) error {
		if e.Index != next || string(e.Data) != fmt.Sprintf("entry %d", next) {
			return fmt.Errorf("got entry %d %q, want %d", e.Index, e.Data, next)
		}
		next++
		return nil
	})
	if err == nil && timeOf(next-1) < min(at, b.To) {
		err = fmt.Errorf("the log ends with %d, too early for %d", next-1, at)
	}
	return err
}

func listBackups(ctx context.Context, s backup.Store) ([]backup.Backup, error) {
	catalog, err := backup.List(ctx, s)
	return catalog.Backups, err
}

// unreliable is a store whose writes randomly fail, either before or after taking effect.
type unreliable struct {
	backup.Store
	rng *rand.Rand
}

var (
	errStore = errors.New("the store is down")
	errDisk  = errors.New("the disk is broken")
)

func (u unreliable) Write(ctx context.Context, name string, contents []byte) error {
	switch u.rng.IntN(6) {
	case 0:
		return errStore
	case 1:
		return errors.Join(u.Store.Write(ctx, name, contents), errStore)
	}
	return u.Store.Write(ctx, name, contents)
}

func open(t *testing.T, target string) backup.Store {
	t.Helper()
	s, err := backup.Open(target)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// writer returns a Writer that saves to target and logs to logs.
func writer(target backup.Store, logs io.Writer) *backup.Writer {
	return &backup.Writer{Store: target, Cluster: "c1", Release: "test", Every: 50 * time.Second, Log: slog.New(slog.NewTextHandler(logs, nil))}
}

// The backup has no gap, even if writers crash, replace each other or run concurrently, and the
// store fails at random.
func TestWritersLeaveNoGap(t *testing.T) {
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 47))
		dir := testkit.MemoryDir(t)
		target := open(t, dir)
		var logs bytes.Buffer
		h := &history{first: 1, last: 3, term: 1}
		nodes := []*backup.Writer{nil, nil, nil}
		for range 100 {
			i := rng.IntN(len(nodes))
			if nodes[i] == nil || rng.IntN(8) == 0 { // simulate a restart
				nodes[i] = writer(unreliable{target, rng}, &logs)
			}
			if _, err := nodes[i].Save(t.Context(), h); err != nil && !errors.Is(err, errStore) {
				t.Fatal(err)
			}
			h.last += rng.Uint64N(8)
		}
		if _, err := writer(target, &logs).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		all, err := listBackups(t.Context(), target)
		if err != nil || len(all) == 0 {
			t.Fatal(all, err)
		}
		from := slices.MinFunc(all, func(a, b backup.Backup) int { return int(a.From - b.From) }).From
		for range 20 {
			if err := h.check(target, nil, from+rng.Int64N(timeOf(h.last)-from+1)); err != nil {
				t.Errorf("seed %d: %v", seed, err)
			}
		}
		if c := catalog(t, target); strings.Contains(logs.String(), "gap") || strings.Contains(logs.String(), "missing") || len(c.Holes)+len(c.Incomplete) > 0 {
			t.Errorf("seed %d: holes %v, incomplete %v, logged %s", seed, c.Holes, c.Incomplete, logs.String())
		}
	}
}

// The log is still saved while the node cannot take a snapshot, and the snapshot is retried later.
func TestLogIsSavedWithoutSnapshot(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	var logs bytes.Buffer
	w, h := writer(target, &logs), &history{first: 1, last: 10, term: 1, low: true}
	if _, err := w.Save(t.Context(), h); err == nil {
		t.Error("backup started without a snapshot")
	}
	for _, step := range []struct {
		last   uint64
		low    bool
		states int
	}{{10, false, 1}, {70, true, 1}, {80, false, 1}, {669, false, 1}, {670, false, 2}} {
		h.last, h.low = step.last, step.low
		if _, err := w.Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		all, err := listBackups(t.Context(), target)
		if err != nil || len(all) != 1 || all[0].Snapshots() != step.states || all[0].To != timeOf(h.last) {
			t.Errorf("at %d: %+v, %v", step.last, all, err)
		}
	}
	if n := strings.Count(logs.String(), "the disk is low"); n != 1 {
		t.Errorf("logged %d times: %s", n, logs.String())
	}
}

// rejectingStore rejects writes to files whose names contain a given substring.
type rejectingStore struct {
	backup.Store
	word string
}

func (p *rejectingStore) Write(ctx context.Context, name string, contents []byte) error {
	if strings.Contains(name, p.word) {
		return errStore
	}
	return p.Store.Write(ctx, name, contents)
}

// If the store can be listed but rejects snapshots, for example because it is full, the node reuses
// one snapshot for all attempts. The log is still saved if the store accepts it.
func TestRejectedSnapshotIsTakenOnce(t *testing.T) {
	target := &rejectingStore{open(t, testkit.MemoryDir(t)), "part-"}
	w, h := writer(target, io.Discard), &history{first: 1, last: 10, term: 1}
	for range 5 {
		if _, err := w.Save(t.Context(), h); !errors.Is(err, errStore) {
			t.Errorf("got %v", err)
		}
		h.last++
	}
	if h.made != 1 {
		t.Errorf("took %d snapshots, want 1", h.made)
	}
	target.word = "nothing"
	if whole, err := w.Save(t.Context(), h); !whole || err != nil {
		t.Error(whole, err)
	}
	target.word = "part-"
	for range 5 {
		h.last += 60
		if _, err := w.Save(t.Context(), h); err != nil {
			t.Error(err)
		}
		if err := h.check(target, nil, timeOf(h.last)); err != nil {
			t.Error(err)
		}
	}
	if h.made != 2 {
		t.Errorf("took %d snapshots, want 2", h.made)
	}
}

// If the store accepts a snapshot's parts but not its manifest, retries do not upload the parts
// again, unless they were deleted in the meantime.
func TestPartsAreSavedOnce(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	dir := testkit.MemoryDir(t)
	target := &rejectingStore{open(t, dir), "state-"}
	w, h := writer(target, io.Discard), &history{first: 1, last: 10, term: 1, large: backup.ChunkBytes + 1}
	w.To = []age.Recipient{key.Recipient()}
	for range 4 {
		if _, err := w.Save(t.Context(), h); !errors.Is(err, errStore) {
			t.Errorf("got %v", err)
		}
		if files := paths(t, dir); len(files) != 2 {
			t.Errorf("got %q", files)
		}
	}
	if err := os.Remove(paths(t, dir)[0]); err != nil {
		t.Fatal(err)
	}
	target.word = "nothing"
	if _, err := w.Save(t.Context(), h); err == nil {
		t.Error("snapshot without its first part was accepted as complete")
	}
	if whole, err := w.Save(t.Context(), h); !whole || err != nil {
		t.Error(whole, err)
	}
	if err := h.check(target, backup.Keys{key}, timeOf(10)); err != nil {
		t.Error(err)
	}
}

// If a master stops right after saving a snapshot, the next master continues the same backup.
func TestLogContinuesAfterSnapshot(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	// Log entries per day, at one entry per second.
	const day = 24 * 3600
	for _, last := range []uint64{10, 10 + day, 20 + day, 30 + day} { // one snapshot per day
		h.last = last
		w := writer(target, io.Discard)
		w.Every = day * time.Second
		if _, err := w.Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
	}
	all, err := listBackups(t.Context(), target)
	if err != nil || len(all) != 1 || all[0].Snapshots() != 2 || all[0].To != timeOf(h.last) {
		t.Fatalf("%d backups, %v", len(all), err)
	}
	for _, at := range []uint64{20, 10 + day, 15 + day, 25 + day} {
		if err := h.check(target, nil, timeOf(at)); err != nil {
			t.Error(err)
		}
	}
}

// If the files are deleted externally, for example by a bucket lifecycle rule, the writer notices
// and starts a new backup.
func TestDeletedBackupRestarts(t *testing.T) {
	dir := testkit.MemoryDir(t)
	target := open(t, dir)
	var logs bytes.Buffer
	w, h := writer(target, &logs), &history{first: 1, last: 10, term: 1}
	for range 3 {
		if _, err := w.Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		if err := h.check(target, nil, timeOf(h.last)); err != nil {
			t.Error(err)
		}
		if err := os.RemoveAll(filepath.Join(dir, "c1")); err != nil {
			t.Fatal(err)
		}
		h.last += 3
	}
	if n := strings.Count(logs.String(), "backup files are missing"); n != 2 {
		t.Errorf("logged %d times: %s", n, logs.String())
	}
}

// If a new master cannot read its log at first, it resumes the backup later.
func TestBackupResumesAfterReadError(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	w := writer(target, io.Discard)
	for _, h.broken = range []bool{true, false} {
		if _, err := w.Save(t.Context(), h); errors.Is(err, errDisk) != h.broken {
			t.Errorf("got %v", err)
		}
		h.last++
	}
	if all, err := listBackups(t.Context(), target); err != nil || len(all) != 1 {
		t.Errorf("%+v, %v", all, err)
	}
}

// Forged file names cannot make a reader loop forever.
func TestForgedNamesCauseNoCycle(t *testing.T) {
	dir := testkit.MemoryDir(t)
	a, b, none := strings.Repeat("a", 32), strings.Repeat("b", 32), strings.Repeat("0", 32)
	for _, name := range []string{
		"state-000000000000-000000000000-1-20270115T080010.000Z-" + none + "-" + none,
		"log-000000000001-000000000005-1-20270115T080010.000Z-" + b + "-" + a,
		"log-000000000006-000000000000-1-20270115T080010.000Z-" + a + "-" + b,
	} {
		path := filepath.Join(dir, "c1", "backup", "20270115", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if all, err := listBackups(t.Context(), open(t, dir)); err != nil || len(all) != 1 {
		t.Errorf("%+v, %v", all, err)
	}
}

// paths returns all files under dir.
func paths(t *testing.T, dir string) (list []string) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			list = append(list, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// Reading a backup detects a flipped bit, a renamed file and a missing file, with and without
// encryption. Files are readable only by their owner.
func TestCorruptionIsDetected(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	identity := filepath.Join(testkit.MemoryDir(t), "key")
	if err := os.WriteFile(identity, []byte("# a comment\n"+key.String()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	flips := 8
	if testing.Short() {
		flips = 2
	}
	for name, secret := range map[string]bool{"plain text": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			dir, rng := testkit.MemoryDir(t), rand.New(rand.NewPCG(3, 47))
			target := open(t, dir)
			w, keys := writer(target, io.Discard), backup.Keys(nil)
			if secret {
				w.To, err = backup.Recipients(key.Recipient().String())
				if err == nil {
					keys, err = backup.Identities(identity)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			h := &history{first: 1, last: 10, term: 1, large: backup.ChunkBytes + 1}
			for range 3 {
				if _, err := w.Save(t.Context(), h); err != nil {
					t.Fatal(err)
				}
				h.last += 10
			}
			h.last -= 10
			at := timeOf(h.last)
			if err := h.check(target, keys, at); err != nil {
				t.Fatal(err)
			}
			files := paths(t, dir)
			if len(files) != 5 { // a manifest, two parts and two log files
				t.Errorf("got %q", files)
			}
			for _, path := range files {
				whole, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
					t.Errorf("%s: %v, %v", path, info.Mode(), err)
				}
				if secret != bytes.HasPrefix(whole, []byte("age-encryption")) && !strings.Contains(path, "state-") {
					t.Errorf("%s starts with %q", path, whole[:20])
				}
				for range flips {
					bad := bytes.Clone(whole)
					bad[rng.IntN(len(bad))] ^= 1 << rng.IntN(8)
					if err := os.WriteFile(path, bad, 0o600); err != nil {
						t.Fatal(err)
					}
					if err := h.check(target, keys, at); !errors.Is(err, backup.ErrCorrupt) {
						t.Errorf("%s: %v", path, err)
					}
				}
				if err := os.WriteFile(path, whole, 0o600); err != nil {
					t.Fatal(err)
				}
				other := strings.Replace(path, "-0000", "-0001", 1)
				if err := os.Rename(path, other); err != nil {
					t.Fatal(err)
				}
				if all, err := listBackups(t.Context(), target); err != nil || len(all) == 1 && all[0].To == at && h.check(target, keys, at) == nil {
					t.Errorf("renaming %s was not detected: %v", path, err)
				}
				if err := os.Rename(other, path); err != nil {
					t.Fatal(err)
				}
			}
			if secret {
				if err := h.check(target, nil, at); !errors.Is(err, backup.ErrEncrypted) {
					t.Errorf("without a key: %v", err)
				}
				other, err := age.GenerateX25519Identity()
				if err != nil {
					t.Fatal(err)
				}
				if err := h.check(target, backup.Keys{other}, at); !errors.Is(err, backup.ErrWrongKey) {
					t.Errorf("with another key: %v", err)
				}
			}
		})
	}
}

// Unrelated files in the directory are neither read nor deleted.
func TestUnrelatedFilesAreIgnored(t *testing.T) {
	dir := testkit.MemoryDir(t)
	target := open(t, dir)
	h := &history{first: 1, last: 10, term: 1}
	if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	mine := map[string]bool{}
	for _, name := range []string{"notes.txt", "c1/log-1-2-3-4-5-6", "a/b/state-x-000000000010-1-20270115T080010.000Z-" + strings.Repeat("0", 32) + "-" + strings.Repeat("0", 32)} {
		path := filepath.Join(dir, name)
		mine[path] = true
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("x"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := h.check(target, nil, timeOf(10)); err != nil {
		t.Error(err)
	}
	if _, err := backup.PruneAll(t.Context(), target, time.Millisecond); err != nil {
		t.Error(err)
	}
	for _, path := range paths(t, dir) {
		delete(mine, path)
	}
	if len(mine) > 0 {
		t.Errorf("%q were deleted", slices.Collect(maps.Keys(mine)))
	}
}
