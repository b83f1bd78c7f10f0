package walfs

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/sys/rawio"
	"github.com/holdfast/holdfast/internal/testkit"
)

const size = 256 << 10 // segment size in these tests

func newDirectory(tb testing.TB) *FS {
	tb.Helper()
	d, err := New(tb.TempDir())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if d.wg.Wait(); !d.closed {
			_ = d.Close() // best-effort cleanup
		}
	})
	return d
}

func create(tb testing.TB, d *FS, name string) *file {
	tb.Helper()
	w, err := d.Create(d.path, name, size)
	if err != nil {
		tb.Fatal(err)
	}
	f, ok := w.(*file)
	if !ok {
		tb.Fatalf("%T", w)
	}
	tb.Cleanup(func() { _ = f.Close() })
	return f
}

func reopen(tb testing.TB, d *FS, f *file) *file {
	tb.Helper()
	name := filepath.Base(f.r.Name())
	if err := f.Close(); err != nil {
		tb.Fatal(err)
	}
	w, err := d.OpenWriter(d.path, name)
	if err != nil {
		tb.Fatal(err)
	}
	g, ok := w.(*file)
	if !ok {
		tb.Fatalf("%T", w)
	}
	tb.Cleanup(func() { _ = g.Close() })
	return g
}

// FuzzFileMatchesPlainFile checks that a segment has the same contents as a plain file after the
// same writes, across reopening and with or without direct and asynchronous I/O.
func FuzzFileMatchesPlainFile(f *testing.F) {
	f.Add([]byte{10, 0, 1, 200, 10, 3, 255, 255, 9, 1, 4, 0})
	f.Add([]byte{0, 16, 0, 16, 0, 16, 1, 0, 255, 2, 0, 1})
	disk, err := rawio.NewDisk() // shared, because setup and teardown take 20 ms
	if err == nil {
		f.Cleanup(func() { _ = disk.Close() })
	}
	noise := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(noise) // never fails
	f.Fuzz(func(t *testing.T, ops []byte) {
		for _, mode := range []struct{ direct, async bool }{{true, true}, {true, false}, {false, true}} {
			d := &FS{plain: fs.New(), path: t.TempDir()}
			if mode.async {
				d.disk = disk
			}
			g := create(t, d, "f")
			g.direct = g.direct && mode.direct
			if !g.direct {
				w, err := os.OpenFile(g.w.Name(), os.O_WRONLY, 0)
				if err != nil {
					t.Fatal(err)
				}
				_ = g.w.Close()
				g.w = w
			}
			model, next := make([]byte, size), 0
			random := rand.New(rand.NewPCG(uint64(len(ops)), 1))
			for i := 0; i+1 < len(ops) && i < 60; i += 2 {
				n := (int(ops[i]) + 1) * (int(ops[i+1])/4 + 1)
				at := next
				switch ops[i+1] % 4 {
				case 0: // random offset
					at = random.IntN(size)
				case 1:
					if mode.direct {
						g = reopen(t, g.dir, g)
					}
				}
				from := random.IntN(len(noise) - n)
				p := noise[from : from+n]
				if m, err := g.WriteAt(p, int64(at)); m != n || err != nil {
					t.Fatal(m, err)
				}
				if at+n > len(model) {
					model = append(model, make([]byte, at+n-len(model))...)
				}
				copy(model[at:], p)
				next = at + n
			}
			if err := g.Sync(); err != nil {
				t.Fatal(err)
			}
			got := make([]byte, len(model)+block)
			n, err := g.ReadAt(got, 0)
			if n < len(model) || !errors.Is(err, io.EOF) && err != nil {
				t.Fatal(n, err)
			}
			if !bytes.Equal(got[:len(model)], model) {
				t.Fatal("file contents differ from the model")
			}
			if len(bytes.Trim(got[len(model):], "\x00")) > 0 {
				t.Fatal("nonzero data after the end")
			}
		}
	})
}

// Bytes skipped by writes stay zero, even directly after a full block.
func TestGapsAreZero(t *testing.T) {
	f := create(t, newDirectory(t), "gap")
	want := make([]byte, 6*block)
	at := 0
	for _, w := range []struct{ gap, blocks int }{{0, 3}, {0, 1}, {10, 1}} {
		at += w.gap
		p := bytes.Repeat([]byte{'x'}, w.blocks*block)
		copy(want[at:], p)
		if _, err := f.WriteAt(p, int64(at)); err != nil {
			t.Fatal(err)
		}
		at += len(p)
	}
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Fatal("nonzero data in the gap", err)
	}
}

// Trailing zeros are found whether or not they start at a block boundary.
func TestWrittenExcludesTrailingZeros(t *testing.T) {
	b := make([]byte, 3*block+7)
	if got := Written(b); got != 0 {
		t.Errorf("Written of all zeros = %d, want 0", got)
	}
	for _, last := range []int{0, 6, 7, 8, block - 1, block, 2*block + 6, 2*block + 7, len(b) - 1} {
		clear(b)
		b[last] = 1
		if got := Written(b); got != last+1 {
			t.Errorf("Written = %d, want %d", got, last+1)
		}
	}
}

// A write may be larger than the buffer, and larger than the segment.
func TestLargeWrite(t *testing.T) {
	f := create(t, newDirectory(t), "large")
	p := bytes.Repeat([]byte("0123456789"), 350_000)
	if n, err := f.WriteAt(p, 777); n != len(p) || err != nil {
		t.Fatal(n, err)
	}
	got := make([]byte, len(p))
	if _, err := f.ReadAt(got, 777); err != nil || !bytes.Equal(got, p) {
		t.Fatal("data read back differs", err)
	}
	if f = reopen(t, f.dir, f); f.end != int64(777+len(p)) {
		t.Fatalf("end is %d, want %d", f.end, 777+len(p))
	}
}

// Only one small append in every padBytes extends into unwritten blocks, and padding never extends
// the file.
func TestAppendsArePadded(t *testing.T) {
	f := create(t, newDirectory(t), "1")
	if !f.direct {
		testkit.Unavailable(t, "the file system does not support direct I/O")
	}
	p := bytes.Repeat([]byte("x"), 1000)
	var ends []int64
	for at := int64(0); at+int64(len(p)) <= size; at += int64(len(p)) {
		if _, err := f.WriteAt(p, at); err != nil {
			t.Fatal(err)
		}
		ends = append(ends, f.padded)
	}
	if got, want := slices.Compact(ends), []int64{padBytes, 2*padBytes - block, size}; !slices.Equal(got, want) {
		t.Errorf("the padded writes ended at %v, want %v", got, want)
	}
	if info, err := f.r.Stat(); err != nil || info.Size() != size {
		t.Error(info, err)
	}
}

func TestOnlyNewSegmentsInTheDirectoryAreCreated(t *testing.T) {
	d := newDirectory(t)
	create(t, d, "1")
	if _, err := d.Create(d.path, "1", size); !errors.Is(err, os.ErrExist) {
		t.Errorf("Create over an existing segment: %v", err)
	}
	if _, err := d.Create(t.TempDir(), "2", size); err == nil {
		t.Error("created a segment in another directory")
	}
	if _, err := d.OpenWriter(d.path, "2"); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

// Segments are removed in the background, and none remain after Close.
func TestDeletedSegmentsAreRemoved(t *testing.T) {
	d := newDirectory(t)
	for _, name := range []string{"1", "2", "3"} {
		create(t, d, name)
	}
	if err := errors.Join(d.Delete(d.path, "1"), d.Delete(d.path, "2")); err != nil {
		t.Fatal(err)
	}
	d.wg.Wait()
	if names, err := d.ListDir(d.path); err != nil || !slices.Equal(names, []string{"3"}) {
		t.Fatal(names, err)
	}
	create(t, d, "4")
	if err := errors.Join(d.Delete(d.path, "3"), d.Close(), d.Delete(d.path, "4")); err != nil {
		t.Fatal(err)
	}
	if names, err := d.ListDir(d.path); err != nil || len(names) > 0 {
		t.Fatal(names, err)
	}
}

// Delete may be called just as the removal of the previous segment finishes.
func TestDeleteRacesWithPreviousRemoval(t *testing.T) {
	d := newDirectory(t)
	const files = 500
	for i := range files {
		if err := os.WriteFile(filepath.Join(d.path, strconv.Itoa(i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	removing := func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return len(d.removals) > 0
	}
	for i := range files {
		if err := d.Delete(d.path, strconv.Itoa(i)); err != nil {
			t.Fatal(err)
		}
		for removing() {
			runtime.Gosched()
		}
	}
	d.wg.Wait()
	if names, err := d.ListDir(d.path); err != nil || len(names) > 0 {
		t.Fatal(names, err)
	}
}

// P1: no matter when the process is killed, the log keeps every stored entry and accepts new ones.
func TestLogSurvivesKill(t *testing.T) {
	dir := t.TempDir()
	open := func(dir string) (*wal.WAL, *FS) {
		files, err := New(dir)
		if err != nil {
			t.Fatal(err)
		}
		w, err := wal.Open(dir, wal.WithSegmentSize(size), wal.WithSegmentFiler(segment.NewFiler(dir, files)))
		if err != nil {
			t.Fatal(err)
		}
		return w, files
	}
	check := func(w *wal.WAL, last uint64) {
		t.Helper()
		if got, err := w.LastIndex(); got != last || err != nil {
			t.Fatalf("%d entries, want %d: %v", got, last, err)
		}
		for i := uint64(1); i <= last; i++ {
			var l raft.Log
			if err := w.GetLog(i, &l); err != nil || l.Index != i || !bytes.Equal(l.Data, entry(i)) {
				t.Fatalf("entry %d: %v", i, err)
			}
		}
	}
	w, files := open(dir)
	stored := uint64(0)
	for round := range 12 {
		for range 25 {
			stored++
			if err := w.StoreLog(&raft.Log{Index: stored, Data: entry(stored)}); err != nil {
				t.Fatal(err)
			}
		}
		died := copyLog(t, dir)
		other, others := open(died)
		check(other, stored)
		if err := other.StoreLog(&raft.Log{Index: stored + 1, Data: entry(stored + 1)}); err != nil {
			t.Fatal(err)
		}
		check(other, stored+1)
		if err := errors.Join(other.Close(), others.Close()); err != nil {
			t.Fatal(err)
		}
		if round%4 == 3 {
			if err := errors.Join(w.Close(), files.Close()); err != nil {
				t.Fatal(err)
			}
			w, files = open(dir)
		}
	}
	check(w, stored)
	if err := errors.Join(w.Close(), files.Close()); err != nil {
		t.Fatal(err)
	}
}

// copyLog copies the files of a log.
func copyLog(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	// The pattern matches the segments and the metadata database.
	files, err := filepath.Glob(filepath.Join(dir, "*wal*"))
	if err != nil || len(files) < 2 {
		t.Fatal(files, err)
	}
	for _, path := range files {
		p, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(filepath.Join(to, filepath.Base(path)), p, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return to
}

// entry returns the data for entry i, which is 0 to 40 KB long.
func entry(i uint64) []byte {
	r := rand.New(rand.NewPCG(i, 7))
	p := make([]byte, r.IntN(40_000))
	for k := range p {
		p[k] = byte(r.Uint32())
	}
	return p
}

// BenchmarkAppend appends and syncs 8 KiB with raft-wal's default file system and with FS.
func BenchmarkAppend(b *testing.B) {
	const size = 64 << 20
	for name, open := range map[string]func(dir string) types.VFS{
		"raft-wal": func(string) types.VFS { return fs.New() },
		"walfs": func(dir string) types.VFS {
			d, err := New(dir)
			if err != nil {
				b.Fatal(err)
			}
			return d
		},
	} {
		b.Run(name, func(b *testing.B) {
			dir := b.TempDir()
			f, err := open(dir).Create(dir, "1", size)
			if err != nil {
				b.Fatal(err)
			}
			p := make([]byte, 8<<10)
			for at := int64(0); b.Loop(); at = (at + int64(len(p))) % size {
				if _, err := f.WriteAt(p, at); err != nil {
					b.Fatal(err)
				}
				if err := f.Sync(); err != nil {
					b.Fatal(err)
				}
			}
			if err := f.Close(); err != nil {
				b.Fatal(err)
			}
		})
	}
}
