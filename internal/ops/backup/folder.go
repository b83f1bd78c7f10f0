package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Store is a place for files. It is safe for concurrent use.
type Store interface {
	// List calls found with the name and the size, in bytes, of each file below a directory, "" for all. There
	// may be many of others.
	List(ctx context.Context, dir string, found func(name string, size int64)) error
	// Dirs returns the names of the directories in a directory, "" for the place itself, in their order.
	Dirs(ctx context.Context, dir string) ([]string, error)
	// Read returns the contents of a file.
	Read(ctx context.Context, name string) ([]byte, error)
	// Write makes a file, or replaces it. It appears as a whole or not at all.
	Write(ctx context.Context, name string, contents []byte) error
	// Remove removes a file.
	Remove(ctx context.Context, name string) error
}

// maxFile is the largest file, bytes: one entry of the log, with what is added to it.
const maxFile = 72 << 20

// Open opens a place for backups: the path of a folder, or the URL of a bucket.
func Open(place string) (Store, error) {
	switch {
	case place == "":
		return nil, errors.New("a place for backups is needed: a folder, or the URL of a bucket")
	case strings.Contains(place, "://"):
		return openBucket(place)
	}
	return &waiting{folder(place), make(chan struct{}, together)}, nil
}

// folder is a folder. Only the owner can read its files.
type folder string

func (f folder) path(name string) string { return filepath.Join(string(f), filepath.FromSlash(name)) }

// List finds the files below a directory. One that does not exist has none.
func (f folder) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	err := filepath.WalkDir(f.path(dir), func(path string, entry fs.DirEntry, err error) error {
		if err = cmp.Or(err, ctx.Err()); err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed meanwhile
		}
		if err != nil {
			return err
		}
		name, err := filepath.Rel(string(f), path)
		found(filepath.ToSlash(name), info.Size())
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return err
}

// Dirs returns the names of the directories in a directory. One that does not exist has none.
func (f folder) Dirs(_ context.Context, dir string) (names []string, err error) {
	entries, err := os.ReadDir(f.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		if entry.IsDir() {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

// Read returns the contents of a file.
func (f folder) Read(_ context.Context, name string) ([]byte, error) {
	info, err := os.Stat(f.path(name))
	if err != nil {
		return nil, err
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("%w: %s has %d bytes", ErrDamaged, name, info.Size())
	}
	return os.ReadFile(f.path(name))
}

// leftFree is how much of its volume a folder leaves free, in bytes. The files of a node may be there, too:
// it refuses writes when a quarter of that is left. On a small volume both are less.
const leftFree = 1 << 30

// Write makes a file. It refuses to fill the volume.
func (f folder) Write(_ context.Context, name string, contents []byte) error {
	path := f.path(name)
	dir := filepath.Dir(path)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(os.MkdirAll(dir, 0o700), durable.Sync(filepath.Dir(dir)), durable.Sync(string(f)))
		if err != nil {
			return err
		}
	}
	var volume syscall.Statfs_t
	if err := syscall.Statfs(dir, &volume); err != nil {
		return err
	}
	if block := uint64(volume.Bsize); volume.Bavail*block < min(volume.Blocks*block/4, leftFree) {
		return fmt.Errorf("%w: backups leave 1 GiB of it free, or a quarter", syscall.ENOSPC)
	}
	return durable.WriteFile(path, contents)
}

// Remove removes a file, and its directories if they are empty then.
func (f folder) Remove(_ context.Context, name string) error {
	path := f.path(name)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for dir := filepath.Dir(path); dir != filepath.Clean(string(f)) && os.Remove(dir) == nil; {
		dir = filepath.Dir(dir)
	}
	return nil
}
