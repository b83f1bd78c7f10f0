package durable_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/testkit"
)

// names returns the names of the files in a directory.
func names(t *testing.T, dir string) (list []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

// WriteFile replaces a file with longer, shorter or empty contents, leaves no temporary file
// behind, and sets the mode to 0600.
func TestWriteFileReplacesContents(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	for _, text := range []string{"first", "a longer second", "3", ""} {
		if err := durable.WriteFile(path, []byte(text)); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil || string(got) != text {
			t.Errorf("the file contains %q, %v; want %q", got, err, text)
		}
	}
	if list := names(t, dir); len(list) != 1 {
		t.Errorf("the directory contains %v", list)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info.Mode(), err)
	}
}

// WriteFile overwrites a temporary file left by a crash.
func TestWriteFileAfterACrash(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	if err := durable.WriteFile(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path+".tmp", []byte("half of something longer"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := durable.WriteFile(path, []byte("new")); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "new" {
		t.Errorf("the file contains %q, %v", got, err)
	}
	if list := names(t, dir); len(list) != 1 {
		t.Errorf("the directory contains %v", list)
	}
}

// A concurrent reader sees either the old or the new contents.
func TestReadersSeeWholeContents(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	contents := [][]byte{bytes.Repeat([]byte("a"), 10_000), bytes.Repeat([]byte("b"), 5_000)}
	if err := durable.WriteFile(path, contents[0]); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for i := range 50 {
			if err := durable.WriteFile(path, contents[i%2]); err != nil {
				t.Error(err)
			}
		}
	})
	for range 200 {
		got, err := os.ReadFile(path)
		if err != nil || !bytes.Equal(got, contents[0]) && !bytes.Equal(got, contents[1]) {
			t.Fatalf("read %d bytes, %v", len(got), err)
		}
	}
}

// A failed WriteFile leaves the target unchanged and removes its temporary file.
func TestWriteFileFails(t *testing.T) {
	dir := t.TempDir()
	if err := durable.WriteFile(filepath.Join(dir, "gone", "f"), []byte("x")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("in a missing directory: %v", err)
	}
	taken := filepath.Join(dir, "taken")
	if err := os.Mkdir(taken, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := durable.WriteFile(taken, []byte("x")); err == nil {
		t.Error("a directory was replaced by a file")
	}
	if list := names(t, dir); len(list) != 1 || list[0] != "taken" {
		t.Errorf("the directory contains %v", list)
	}
}

// Files, directories and trees can be synced. A missing path is an error, and SyncTree skips
// special files.
func TestSync(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "a", "b"), 0o700); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "a", "f")
	if err := os.WriteFile(file, []byte("x"), 0o400); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Symlink("nowhere", filepath.Join(dir, "a", "link")), syscall.Mkfifo(filepath.Join(dir, "a", "pipe"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(durable.Sync(dir), durable.Sync(file), durable.SyncTree(dir)); err != nil {
		t.Error(err)
	}
	gone := filepath.Join(dir, "gone")
	for name, err := range map[string]error{"Sync": durable.Sync(gone), "SyncTree": durable.SyncTree(gone)} {
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s of a missing path: %v", name, err)
		}
	}
}

// Remove deletes a directory tree regardless of file sizes, and leaves symlink targets and other
// hard links to the files intact.
func TestRemove(t *testing.T) {
	dir := t.TempDir()
	tree, kept := filepath.Join(dir, "tree"), filepath.Join(dir, "kept")
	if err := os.MkdirAll(filepath.Join(tree, "a"), 0o700); err != nil {
		t.Fatal(err)
	}
	linked, other := filepath.Join(tree, "a", "linked"), filepath.Join(dir, "other name")
	for path, size := range map[string]int64{filepath.Join(tree, "long"): 33 << 20, filepath.Join(tree, "short"): 1, linked: 33 << 20, kept: 33 << 20} {
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Symlink(kept, filepath.Join(tree, "link")), os.Link(linked, other)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(durable.Remove(tree), durable.Remove(tree)); err != nil {
		t.Error(err)
	}
	for path, size := range map[string]int64{kept: 33 << 20, other: 33 << 20} {
		if info, err := os.Stat(path); err != nil || info.Size() != size {
			t.Errorf("%s has changed: %v", path, err)
		}
	}
	if list := names(t, dir); len(list) != 2 {
		t.Errorf("the directory contains %v", list)
	}
}

// Restrict is recursive and idempotent, and does not follow symlinks.
func TestRestrictWholeTree(t *testing.T) {
	root := t.TempDir()
	below, file, outside := filepath.Join(root, "d"), filepath.Join(root, "d", "f"), filepath.Join(t.TempDir(), "f")
	err := errors.Join(os.Mkdir(below, 0o700), os.WriteFile(file, nil, 0o600), os.WriteFile(outside, nil, 0o600),
		os.Symlink(outside, filepath.Join(root, "link")), os.Chmod(root, 0o700), os.Chmod(below, 0o755|fs.ModeSetgid), os.Chmod(file, 0o664), os.Chmod(outside, 0o644))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		if changed, err := durable.Restrict(root); changed != want || err != nil {
			t.Errorf("changed = %v, %v; want %v", changed, err, want)
		}
	}
	for path, want := range map[string]fs.FileMode{below: 0o700 | fs.ModeSetgid | fs.ModeDir, file: 0o600, outside: 0o644} {
		if info, err := os.Stat(path); err != nil || info.Mode() != want {
			t.Errorf("%s has %v, %v", path, info.Mode(), err)
		}
	}
}

func TestCopyOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.Unavailable(t, "only root can change file ownership")
	}
	root, like := t.TempDir(), filepath.Join(t.TempDir(), "like")
	file := filepath.Join(root, "f")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.WriteFile(like, nil, 0o600), os.Lchown(like, 1234, 4321), durable.CopyOwner(root, like)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{root, file} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if has, ok := info.Sys().(*syscall.Stat_t); !ok || has.Uid != 1234 || has.Gid != 4321 {
			t.Errorf("%s belongs to %+v", path, has)
		}
	}
}
