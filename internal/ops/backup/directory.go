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

// Store is a backup location. Implementations must be safe for concurrent use.
type Store interface {
	// List calls the found function with the name and size of each file under dir, or in the whole
	// store if dir is empty. The listing may include many files that are not part of any backup.
	List(ctx context.Context, dir string, found func(name string, size int64)) error
	// Dirs returns the sorted names of the subdirectories of dir, or of the root if dir is empty.
	Dirs(ctx context.Context, dir string) ([]string, error)
	// Read returns the contents of a file.
	Read(ctx context.Context, name string) ([]byte, error)
	// Write atomically creates or replaces a file.
	Write(ctx context.Context, name string, contents []byte) error
	// Remove deletes a file.
	Remove(ctx context.Context, name string) error
}

// maxFile is the maximum file size: the largest log entry plus overhead.
const maxFile = 72 << 20

// Open opens a backup location, which is a directory path or a bucket URL.
func Open(target string) (Store, error) {
	switch {
	case target == "":
		return nil, errors.New("a backup location is required: a directory or a bucket URL")
	case strings.Contains(target, "://"):
		return openBucket(target)
	}
	return &timeoutStore{directory: directory(target), calls: make(chan struct{}, concurrency)}, nil
}

// paced returns a Store like s that writes only as fast as pacer allows if it is a directory, which
// may share a disk with the log. Any other Store is returned unchanged.
func paced(s Store, pacer *durable.Pacer) Store {
	if dir, ok := s.(*timeoutStore); ok {
		return &timeoutStore{directory: dir.directory, calls: dir.calls, pacer: pacer}
	}
	return s
}

// directory is a backup location in the file system. Its files are readable only by their owner.
type directory string

func (f directory) path(name string) string {
	return filepath.Join(string(f), filepath.FromSlash(name))
}

// List implements Store. A missing directory is treated as empty.
func (f directory) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	err := filepath.WalkDir(f.path(dir), func(path string, entry fs.DirEntry, err error) error {
		if err = cmp.Or(err, ctx.Err()); err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // deleted concurrently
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

// Dirs implements Store. A missing directory is treated as empty.
func (f directory) Dirs(_ context.Context, dir string) (names []string, err error) {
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

func (f directory) Read(_ context.Context, name string) ([]byte, error) {
	info, err := os.Stat(f.path(name))
	if err != nil {
		return nil, err
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("%w: %s is too large (%d bytes)", ErrCorrupt, name, info.Size())
	}
	return os.ReadFile(f.path(name))
}

// minFreeBytes is the space that backups leave free on their volume, which may also hold a node's
// files. By comparison, a node starts rejecting writes when a quarter of this amount is left. Both
// thresholds are lower on small volumes.
const minFreeBytes = 1 << 30

// write creates or replaces a file. It returns an error instead of filling up the volume.
func (f directory) write(name string, contents []byte, pacer *durable.Pacer) error {
	path := f.path(name)
	dir := filepath.Dir(path)
	if err := f.makeDir(dir); err != nil {
		return err
	}
	var volume syscall.Statfs_t
	if err := syscall.Statfs(dir, &volume); err != nil {
		return err
	}
	if block := uint64(volume.Bsize); volume.Bavail*block < min(volume.Blocks*block/4, minFreeBytes) {
		return fmt.Errorf("%w: backups require at least 1 GiB of free space (or 25%% of the volume, if that is less)", syscall.ENOSPC)
	}
	return durable.WriteFilePaced(path, contents, pacer)
}

// makeDir creates dir if necessary, and syncs the directories that lead to it. It does so even if
// dir exists, because an earlier call may have failed or crashed before it synced them.
func (f directory) makeDir(dir string) error {
	err := os.MkdirAll(dir, 0o700)
	for ; err == nil && dir != f.path(""); dir = filepath.Dir(dir) {
		err = durable.Sync(filepath.Dir(dir))
	}
	_ = durable.Sync(filepath.Dir(dir)) // the location's parent may be unreadable or read-only
	return err
}

// Remove deletes a file and any parent directories that become empty.
func (f directory) Remove(_ context.Context, name string) error {
	path := f.path(name)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for dir := filepath.Dir(path); dir != filepath.Clean(string(f)) && os.Remove(dir) == nil; {
		dir = filepath.Dir(dir)
	}
	return nil
}
