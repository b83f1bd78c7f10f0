// Package walfs is the file system layer for raft-wal. It writes segments so that a commit costs
// one write and one disk flush.
//
// Segments are written with direct I/O; the page cache would not help, because package raftlog
// caches the newest entries. A segment's space is reserved when it is created, but the first write
// to a block still changes the file's extents, which the next sync must persist. A small append
// that extends into an unwritten block is therefore padded with zeros, so that the appends that
// follow need no metadata update.
//
// Without direct I/O, the package falls back to buffered writes, which are slower.
package walfs

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/rawio"
)

const fileMode = 0o600

// FS implements raft-wal's VFS for one directory. raft-wal calls the methods that modify the
// directory from one goroutine at a time.
type FS struct {
	plain
	path        string
	disk        *rawio.Disk // nil if asynchronous I/O is unavailable
	buffered    bool        // direct I/O is unavailable
	unavailable []string    // see Unavailable

	mu       sync.Mutex
	closed   bool
	removals []string // queue of segment paths to remove
	wg       sync.WaitGroup
}

// plain is raft-wal's default file system, used for listing and reading.
type plain = *fs.FS

var _ types.VFS = (*FS)(nil)

// New returns the file system for the segments in dir, which must exist.
func New(dir string) (*FS, error) {
	d := &FS{plain: fs.New(), path: dir}
	return d, d.probe()
}

// Close finishes pending deletions. It does not close open files and must be called only once.
func (d *FS) Close() error {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.wg.Wait()
	if d.disk == nil {
		return nil
	}
	return d.disk.Close()
}

// Create creates a zero-filled segment of the given size, which is durable after its first Sync.
func (d *FS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if dir != d.path {
		return nil, fmt.Errorf("create %s: not in %s", name, d.path)
	}
	if size > math.MaxInt32 {
		return nil, fmt.Errorf("create %s: size %d exceeds the maximum of %d bytes", name, size, math.MaxInt32)
	}
	path := filepath.Join(dir, name)
	if err := allocate(path, int64(size)); err != nil {
		return nil, err
	}
	f, err := d.open(path, int64(size))
	if err != nil {
		return nil, err
	}
	f.unsynced = true
	return f, nil
}

// allocate creates a zero-filled file, reserving disk space if the file system supports it.
func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode) //nolint:gosec // a segment in the data directory
	if err != nil {
		return err
	}
	if size > 0 {
		if err = durable.Allocate(f, size); errors.Is(err, errors.ErrUnsupported) {
			err = f.Truncate(size)
		}
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(fmt.Errorf("create %s: %w", filepath.Base(path), err), os.Remove(path))
	}
	return nil
}

// OpenWriter opens an existing segment for writing.
func (d *FS) OpenWriter(dir, name string) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	f, err := d.open(path, info.Size())
	if err != nil {
		return nil, err
	}
	return f, f.findEnd()
}

// Delete removes a segment in the background, because raft-wal blocks appends during the call.
// Errors are ignored, since raft-wal removes unlisted segments when the log is next opened.
func (d *FS) Delete(dir, name string) error {
	path := filepath.Join(dir, name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return os.Remove(path)
	}
	if d.removals = append(d.removals, path); len(d.removals) == 1 {
		d.wg.Go(d.removeQueued)
	}
	return nil
}

// removeQueued removes segments until the queue is empty. After Close it no longer throttles,
// because there are no appends to protect. It holds the lock between emptying the queue and
// returning, so that the next Delete always starts a new goroutine.
func (d *FS) removeQueued() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.removals) > 0 {
		path, remove := d.removals[0], durable.Remove
		if d.closed {
			remove = os.Remove
		}
		d.mu.Unlock()
		_ = remove(path)
		d.mu.Lock()
		d.removals = d.removals[1:]
	}
}

func (d *FS) open(path string, size int64) (*file, error) {
	r, err := os.Open(path) //nolint:gosec // a segment in the data directory
	if err != nil {
		return nil, err
	}
	w, err := d.openWriter(path)
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	f := &file{dir: d, r: r, w: w, direct: !d.buffered, size: size, tailAt: -1}
	if f.buf, err = alignedBuffer(bufferBytes); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (d *FS) openWriter(path string) (*os.File, error) {
	flags := os.O_WRONLY
	if !d.buffered {
		flags |= directFlag
	}
	return os.OpenFile(path, flags, 0) //nolint:gosec // a segment in the data directory
}

// alignedBuffer returns page-aligned memory, as direct I/O requires.
func alignedBuffer(size int) ([]byte, error) {
	return syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
}
