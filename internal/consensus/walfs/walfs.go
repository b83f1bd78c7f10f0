// Package walfs is the file system layer for raft-wal. It writes segments so that a commit costs
// one write and one disk flush.
//
// Segments are written with direct I/O; the page cache would not help, because package raftlog
// caches the newest entries. While one segment fills up, the next is preallocated as a synced,
// zero-filled file. Later writes change neither its size nor its extents, so fdatasync has no
// metadata to write.
//
// Without direct I/O, or when no preallocated segment is ready, the package falls back to buffered
// writes and new files, which is slower.
package walfs

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/rawio"
)

const (
	readyName = "next.ready" // the preallocated segment
	fileMode  = 0o600

	zeroBytes = 256 << 10 // preallocation writes this many zeros every zeroEvery
	zeroEvery = 2 * time.Millisecond
)

// FS implements raft-wal's VFS for one directory. raft-wal calls the methods that modify the
// directory from one goroutine at a time.
type FS struct {
	plain
	path        string
	disk        *rawio.Disk // nil if asynchronous I/O is unavailable
	buffered    bool        // direct I/O is unavailable
	unavailable []string    // see Unavailable

	mu        sync.Mutex
	ready     uint64 // size of the preallocated segment; 0 if none
	preparing bool   // a preallocation is in progress
	closed    bool
	removals  []string // queue of segment paths to remove
	stop      chan struct{}
	wg        sync.WaitGroup
}

// plain is raft-wal's default file system, used for listing and reading.
type plain = *fs.FS

var _ types.VFS = (*FS)(nil)

// New returns the file system for the segments in dir, which must exist.
func New(dir string) (*FS, error) {
	d := &FS{plain: fs.New(), path: dir, stop: make(chan struct{})}
	if err := d.removeReady(); err != nil { // a leftover preallocated segment may be incomplete
		return nil, err
	}
	return d, d.probe()
}

func (d *FS) removeReady() error {
	err := os.Remove(filepath.Join(d.path, readyName))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// Close cancels preallocation, removes the preallocated segment and finishes pending deletions. It
// does not close open files and must be called only once.
func (d *FS) Close() error {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	close(d.stop)
	d.wg.Wait()
	err := d.removeReady()
	if d.disk != nil {
		err = errors.Join(err, d.disk.Close())
	}
	return err
}

// Create creates a zero-filled segment of the given size, using the preallocated segment if its
// size matches. The segment is durable after its first Sync.
func (d *FS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if dir != d.path {
		return nil, fmt.Errorf("create %s: not in %s", name, d.path)
	}
	if size > math.MaxInt32 {
		return nil, fmt.Errorf("create %s: size %d exceeds the maximum of %d bytes", name, size, math.MaxInt32)
	}
	path := filepath.Join(dir, name)
	taken, err := d.takeReady(path, size)
	if err != nil {
		return nil, err
	}
	if !taken {
		if err := allocate(path, int64(size)); err != nil {
			return nil, err
		}
	}
	f, err := d.open(path, 0)
	if err != nil {
		return nil, err
	}
	f.unsynced = true
	f.readyAt = int64(size) / 4
	return f, nil
}

// takeReady renames the preallocated segment to path if it has the given size, and reports whether
// it did so.
func (d *FS) takeReady(path string, size uint64) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ready != size || size == 0 {
		return false, nil
	}
	d.ready = 0
	if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		return false, fmt.Errorf("create %s: %w", filepath.Base(path), os.ErrExist)
	}
	return true, os.Rename(filepath.Join(d.path, readyName), path)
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
	f.readyAt = info.Size() / 4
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

func (d *FS) open(path string, end int64) (*file, error) {
	r, err := os.Open(path) //nolint:gosec // a segment in the data directory
	if err != nil {
		return nil, err
	}
	w, err := d.openWriter(path)
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	f := &file{dir: d, r: r, w: w, direct: !d.buffered, end: end, tailAt: -1}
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

// prepare preallocates a segment in the background, unless a segment of that size is ready or a
// preallocation is in progress. A ready segment of a different size is replaced. Errors are
// ignored, because Create works without a preallocated segment.
func (d *FS) prepare(size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || d.preparing || d.ready == uint64(size) {
		return
	}
	d.preparing, d.ready = true, 0
	d.wg.Go(func() {
		err := d.makeReady(size)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.preparing = false
		if err == nil {
			d.ready = uint64(size)
		}
	})
}

var errStopped = errors.New("stopped")

// makeReady writes a zero-filled file, throttled so that it does not delay appends.
func (d *FS) makeReady(size int64) (err error) {
	if err := d.removeReady(); err != nil {
		return err
	}
	path := filepath.Join(d.path, readyName)
	if err := allocate(path, size); err != nil {
		return err
	}
	f, err := d.openWriter(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	zeros, err := alignedBuffer(zeroBytes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, syscall.Munmap(zeros)) }()
	tick := time.NewTicker(zeroEvery)
	defer tick.Stop()
	for at := int64(0); at < size; at += zeroBytes {
		if _, err := f.WriteAt(zeros[:min(zeroBytes, size-at)], at); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-d.stop:
			return errStopped
		}
	}
	return f.Sync()
}
