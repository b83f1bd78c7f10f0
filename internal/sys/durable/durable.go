// Package durable provides crash-safe file operations, and keeps large ones from delaying the syncs
// of a log on the same disk.
package durable

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// suffix is appended to a path to name its temporary file. It is constant, so repeated crashes
// leave at most one temporary file per path.
const suffix = ".tmp"

// WriteFile atomically and durably replaces the file at path with one that only the owner can
// access. It writes and syncs a temporary file, renames it, and syncs the directory. On error the
// file is unchanged, unless only the directory sync failed: then the new contents are visible but
// may not survive a crash. Do not call it concurrently for the same path.
func WriteFile(path string, data []byte) error { return WriteFilePaced(path, data, nil) }

// WriteFilePaced is like WriteFile, but writes only as fast as pacer allows.
func WriteFilePaced(path string, data []byte, pacer *Pacer) error {
	return replace(path, data, pacer, func(string) error { return nil })
}

const ownerOnly fs.FileMode = 0o600

// RewriteFile is like WriteFile for an existing file. It preserves the file's permissions and, if
// the process runs as root, its owner.
func RewriteFile(path string, data []byte) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return replace(path, data, nil, func(tmp string) error {
		return errors.Join(CopyOwner(tmp, path), os.Chmod(tmp, info.Mode().Perm()))
	})
}

// replace writes data to a temporary file, passes that file's name to finish, and renames the file
// to path.
func replace(path string, data []byte, pacer *Pacer, finish func(tmp string) error) error {
	tmp := path + suffix
	err := write(tmp, data, pacer)
	if err == nil {
		err = finish(tmp)
	}
	if err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		_ = os.Remove(tmp) // the next call overwrites any leftover
		return err
	}
	return Sync(filepath.Dir(path))
}

func write(path string, data []byte, pacer *Pacer) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, ownerOnly) //nolint:gosec // the path is chosen by the caller
	if err != nil {
		return err
	}
	writeback := Writeback{To: f, Path: path, Pacer: pacer}
	_, err = writeback.Write(data)
	return errors.Join(err, f.Sync(), f.Close(), writeback.Close())
}

// Writeback flushes a large file incrementally while it is being written. Otherwise the kernel
// writes everything on the final fsync and stalls other syncs: a 400 MB snapshot once blocked the
// Raft log for 0.6 s on all nodes simultaneously.
type Writeback struct {
	To    io.Writer // writes to the file at Path
	Path  string
	Pacer *Pacer // may be nil

	// file is opened lazily as a separate descriptor. The kernel reports a write error once per
	// open file, so sharing the writer's descriptor would hide errors from its final fsync.
	file    *os.File
	pending int // bytes written since writeback was last started
}

// Write writes p to s.To. After each chunk, it waits for earlier writeback and for the Pacer.
// Writeback errors surface when the file is synced.
func (s *Writeback) Write(p []byte) (int, error) {
	written := 0
	for written < len(p) {
		end := min(len(p), written+chunkBytes-s.pending)
		n, err := s.To.Write(p[written:end])
		written += n
		if err != nil {
			return written, err
		}

		s.pending += n
		if s.pending == chunkBytes {
			s.flushChunk()
		}
	}
	return written, nil
}

func (s *Writeback) flushChunk() {
	s.pending = 0
	if s.file == nil {
		s.file, _ = os.Open(s.Path) // best effort
	}
	startWriteback(s.file)
	s.Pacer.Pace(chunkBytes)
}

// Close releases the descriptor, if one was opened.
func (s *Writeback) Close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

// Sync syncs a file's contents or a directory's entries. For a new file, sync both the file and its
// directory, because a crash can lose the directory entry even if the file was synced.
func Sync(path string) error {
	f, err := os.Open(path) //nolint:gosec // the path is chosen by the caller
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// SyncTree syncs root and everything below it. A killed process may leave unsynced files, which are
// readable after a restart but would not survive a machine crash.
func SyncTree(root string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() && !entry.Type().IsRegular() {
			return err
		}
		return Sync(path)
	})
}

// Remove deletes a file or directory tree gradually. It truncates large files in steps, because
// some file systems stall all other writes while freeing a lot of space, especially with the
// discard mount option. As a result, a process that has such a file open can no longer read its
// contents. Files that have other hard links, such as those made by cp -l, are not truncated.
func Remove(path string) error {
	err := filepath.WalkDir(path, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return shrink(path)
	})
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, os.RemoveAll(path))
}

// shrink truncates a file down to a few MiB. It syncs after each step, because the file system
// journal would otherwise batch the steps and free everything at once.
func shrink(path string) (err error) {
	const (
		minStep  = 2 << 20
		maxSteps = 512 // bounds the time for a very large file
	)
	f, err := os.OpenFile(path, os.O_WRONLY, 0) //nolint:gosec // the path is chosen by the caller
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Nlink > 1 {
		return nil // the other links still need the data
	}
	step, throttle := max(minStep, info.Size()/maxSteps), clock.NewThrottle()
	for size := info.Size() - step; size > 0; size -= step {
		if err := errors.Join(f.Truncate(size), f.Sync()); err != nil {
			return err
		}
		throttle.Pause()
	}
	return nil
}

// Restrict removes all group and other permissions from path and everything below it, and reports
// whether it changed anything.
func Restrict(path string) (changed bool, err error) {
	const others = 0o077
	err = walkInside(path, func(root *os.Root, path string, info fs.FileInfo) error {
		if !info.IsDir() && !info.Mode().IsRegular() || info.Mode().Perm()&others == 0 {
			return nil
		}
		changed = true
		return root.Chmod(path, info.Mode()&^others)
	})
	return changed, err
}

// CopyOwner gives path and everything below it the same owner as the file named by like. It does
// nothing unless the process runs as root. CLI commands need it because they often run as a
// different user than the node whose files they write.
func CopyOwner(path, like string) error {
	info, err := os.Stat(like)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	want, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	return walkInside(path, func(root *os.Root, path string, info fs.FileInfo) error {
		if has, _ := info.Sys().(*syscall.Stat_t); has != nil && has.Uid == want.Uid && has.Gid == want.Gid {
			return nil
		}
		return root.Lchown(path, int(want.Uid), int(want.Gid))
	})
}

// walkInside visits path and everything below it. Operations on the os.Root passed to visit cannot
// escape the tree, even if a file is concurrently replaced with a symlink.
func walkInside(path string, visit func(root *os.Root, path string, info fs.FileInfo) error) error {
	dir, start := path, "."
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		dir, start = filepath.Dir(path), filepath.Base(path)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	err = fs.WalkDir(root.FS(), start, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		return visit(root, path, info)
	})
	return errors.Join(err, root.Close())
}

// Reserve creates a file that occupies size bytes on disk, writing zeros if Allocate is not
// supported. On error, a partial file may remain.
func Reserve(path string, size int64) error {
	const chunk = 1 << 20
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, ownerOnly) //nolint:gosec // the path is chosen by the caller
	if err != nil {
		return err
	}
	if err = Allocate(f, size); errors.Is(err, errors.ErrUnsupported) {
		err = nil
		for zeros := make([]byte, chunk); size > 0 && err == nil; size -= chunk {
			_, err = f.Write(zeros[:min(size, chunk)])
		}
	}
	return errors.Join(err, f.Close())
}

// IsDiskFull reports whether err means that the disk is out of space, inodes or quota.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
