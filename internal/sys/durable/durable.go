// Package durable replaces files so that a crash of the machine leaves either the old contents or
// the new ones.
package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// suffix is added to the name of the temporary file. It is always the same, so that crashes leave
// at most one such file.
const suffix = ".tmp"

// WriteFile replaces the contents of the file at path, which only the owner may read. When it
// returns nil, a crash cannot undo that. It writes a temporary file, syncs and renames it, and
// syncs the directory. After an error the file is unchanged, except if the last step failed: then
// it has the new contents, and a crash may bring back the old ones. Do not call it for the same
// path concurrently.
func WriteFile(path string, data []byte) error {
	return replace(path, data, func(string) error { return nil })
}

// owner are the permissions of a file that only its owner may use.
const owner fs.FileMode = 0o600

// RewriteFile does the same with an existing file, and keeps its permissions, and its owner if the
// process may do that.
func RewriteFile(path string, data []byte) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return replace(path, data, func(tmp string) error {
		return errors.Join(SameOwner(tmp, path), os.Chmod(tmp, info.Mode().Perm()))
	})
}

// replace has finish prepare the new file before it takes the place of the old one.
func replace(path string, data []byte, finish func(tmp string) error) error {
	tmp := path + suffix
	err := write(tmp, data)
	if err == nil {
		err = finish(tmp)
	}
	if err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		_ = os.Remove(tmp) // the next call overwrites what is left
		return err
	}
	return Sync(filepath.Dir(path))
}

// write writes and syncs a whole file.
func write(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, owner) //nolint:gosec // the caller's file
	if err != nil {
		return err
	}
	steady := Steady{Path: path}
	for piece := range slices.Chunk(data, steadyBytes) {
		if _, err = f.Write(piece); err != nil {
			break
		}
		steady.Wrote(len(piece))
	}
	return errors.Join(err, f.Sync(), f.Close(), steady.Close())
}

// steadyBytes are written to a file before the disk begins with them.
const steadyBytes = 2 << 20

// Steady has a disk write a large file while it is made. Otherwise the system collects all of it and writes
// it in one go when it is synced. What others sync waits meanwhile: the log of a node waited for 0.6 s
// with a snapshot of 400 MB, on all nodes at the same time.
type Steady struct {
	Path string // of the file

	// The system reports a write that has failed once to each open file. So this is another one than that
	// which is synced in the end. It is opened when it is needed.
	file  *os.File
	fresh int // bytes with which the disk has not begun
}

// Wrote says that n more bytes were written. It waits until the disk has written those before. If that has
// failed, syncing the file says so.
func (s *Steady) Wrote(n int) {
	const waitBefore, write = 1, 2 // SYNC_FILE_RANGE_…
	if s.fresh += n; s.fresh < steadyBytes {
		return
	}
	s.fresh = 0
	if s.file == nil {
		s.file, _ = os.Open(s.Path) // it works without
	}
	_ = syscall.SyncFileRange(int(s.file.Fd()), 0, 0, waitBefore|write) // it works without
}

// Close must be called in the end.
func (s *Steady) Close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

// Sync syncs the contents of a file, or the names in a directory. A new file needs both: a crash
// may lose the name of a file whose contents were synced.
func Sync(path string) error {
	f, err := os.Open(path) //nolint:gosec // the caller's file
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// SyncTree syncs root and all files and directories below it. A process that was killed may have
// left files that it has not synced: the next process can read them, but a crash of the machine
// loses them.
func SyncTree(root string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() && !entry.Type().IsRegular() {
			return err
		}
		return Sync(path)
	})
}

// Remove removes a file, or a directory with everything in it, and takes its time: about a second per
// GiB. Some file systems hold up all other writes while they free much space, above all if they tell
// the disk of it (the mount option discard). So large files get shorter step by step. Who has such a file
// open loses its contents. A file that has another name, as after cp -l, is kept under that.
func Remove(path string) error {
	err := filepath.WalkDir(path, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return shorten(path)
	})
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, os.RemoveAll(path))
}

// shorten frees the space of a file but for the first few MiB. It syncs each step: the journal of a file
// system would collect them, and free everything at once a few seconds later.
func shorten(path string) (err error) {
	const (
		step  = 16 << 20
		pause = 5 * time.Millisecond
	)
	f, err := os.OpenFile(path, os.O_WRONLY, 0) //nolint:gosec // the caller's file
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if st, known := info.Sys().(*syscall.Stat_t); known && st.Nlink > 1 {
		return nil // removing one name frees no space
	}
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for size := info.Size() - step; size > 0; size -= step {
		if err := errors.Join(f.Truncate(size), f.Sync()); err != nil {
			return err
		}
		<-tick.C
	}
	return nil
}

// Restrict takes all permissions of the group and of others from path and everything below it. It
// reports whether there were any.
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

// SameOwner gives path and everything below it to the owner of the file like, if the process may do
// that. Commands often run as another user than the node whose files they write.
func SameOwner(path, like string) error {
	info, err := os.Stat(like)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	want, known := info.Sys().(*syscall.Stat_t)
	if !known {
		return nil
	}
	return walkInside(path, func(root *os.Root, path string, info fs.FileInfo) error {
		if has, _ := info.Sys().(*syscall.Stat_t); has != nil && has.Uid == want.Uid && has.Gid == want.Gid {
			return nil
		}
		return root.Lchown(path, int(want.Uid), int(want.Gid))
	})
}

// walkInside visits path and everything below it. What root is asked to do never leaves its
// directory, even if somebody puts a link in the place of a file meanwhile.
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

// Allocate reserves disk space for the first size bytes of an empty file. The error is
// errors.ErrUnsupported if the kernel, a sandbox or the file system does not support that.
func Allocate(f *os.File, size int64) error {
	const tries = 100 // on tmpfs each signal interrupts the call
	err := error(syscall.EINTR)
	for n := 0; n < tries && errors.Is(err, syscall.EINTR); n++ {
		err = syscall.Fallocate(int(f.Fd()), 0, 0, size)
	}
	if err == nil || Full(err) || errors.Is(err, syscall.EFBIG) || errors.Is(err, syscall.EIO) {
		return os.NewSyscallError("fallocate", err)
	}
	return fmt.Errorf("%w: %w", errors.ErrUnsupported, os.NewSyscallError("fallocate", err))
}

// Reserve creates a file at path that takes size bytes of the disk. It writes zeros if the space
// cannot be reserved otherwise. After an error a part of the file may be left.
func Reserve(path string, size int64) error {
	const piece = 1 << 20
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, owner) //nolint:gosec // the caller's file
	if err != nil {
		return err
	}
	if err = Allocate(f, size); errors.Is(err, errors.ErrUnsupported) {
		err = nil
		for zeros := make([]byte, piece); size > 0 && err == nil; size -= piece {
			_, err = f.Write(zeros[:min(size, piece)])
		}
	}
	return errors.Join(err, f.Close())
}

// Full reports whether an error says that the disk has no space or no inodes left.
func Full(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }
