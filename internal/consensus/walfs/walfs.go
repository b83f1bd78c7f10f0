// Package walfs is the file system of the raft log. It writes raft-wal's files so that a commit
// costs one write and one flush of the disk.
//
// Segments are written with direct I/O. The page cache would be of no use, because package cluster
// caches the newest entries. While one segment is filled, the next one is prepared: a synced file
// of zeros. Later writes change neither its size nor its extents, so fdatasync has no metadata to
// write.
//
// Without direct I/O, or while no segment is ready, the package uses plain writes and new files,
// which is slower.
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
	readyName = "next.ready" // the prepared segment
	fileMode  = 0o600

	zeroBytes = 256 << 10 // the preparation of a segment writes this much
	zeroEvery = 2 * time.Millisecond
)

// FS is raft-wal's file system for one directory. Its methods are for raft-wal,
// which calls those that change the directory from one goroutine at a time.
type FS struct {
	plain
	path     string
	disk     *rawio.Disk // nil where asynchronous I/O is refused
	buffered bool        // direct I/O is refused
	lacks    []string    // see Lacks

	mu     sync.Mutex
	ready  uint64 // size of the prepared segment, 0 for none
	making bool   // one is being prepared
	closed bool
	gone   []string // paths of segments that are being removed, in turn
	stop   chan struct{}
	wg     sync.WaitGroup
}

// plain is raft-wal's own file system: it lists, and opens for reading.
type plain = *fs.FS

var _ types.VFS = (*FS)(nil)

// New returns the file system for the segments in dir, which must exist.
func New(dir string) (*FS, error) {
	d := &FS{plain: fs.New(), path: dir, stop: make(chan struct{})}
	if err := d.removeReady(); err != nil { // its preparation may not have ended
		return nil, err
	}
	return d, d.try()
}

func (d *FS) removeReady() error {
	err := os.Remove(filepath.Join(d.path, readyName))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// Close ends the preparation of a segment, removes the prepared one, and completes the removal of others.
// Files stay open. Call it once.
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

// Create creates a segment of size bytes, all zeros. It uses the prepared one if that has the size.
// The segment is durable after its first Sync.
func (d *FS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if dir != d.path {
		return nil, fmt.Errorf("create %s: not in %s", name, d.path)
	}
	if size > math.MaxInt32 {
		return nil, fmt.Errorf("create %s: %d bytes, at most %d", name, size, math.MaxInt32)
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

// takeReady renames the prepared segment to path, and reports whether there was one of that size.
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

// allocate creates a file of zeros, and reserves the disk space if the file system supports that.
func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode) //nolint:gosec // a name of raft-wal's in its own directory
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

// OpenWriter opens an existing segment for more writes.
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

// Delete removes a segment in the background, because appends wait for raft-wal meanwhile. Errors do
// not matter: the segment is in no list any more, so it is removed when the log is opened again.
func (d *FS) Delete(dir, name string) error {
	path := filepath.Join(dir, name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return os.Remove(path)
	}
	if d.gone = append(d.gone, path); len(d.gone) == 1 {
		d.wg.Go(d.removeGone)
	}
	return nil
}

// removeGone removes segments until none is left. After Close nothing waits for the disk any more, so the
// rest goes at once. It ends under the same hold of the lock that has emptied the list: Delete starts the next
// goroutine from then on.
func (d *FS) removeGone() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.gone) > 0 {
		path, remove := d.gone[0], durable.Remove
		if d.closed {
			remove = os.Remove
		}
		d.mu.Unlock()
		_ = remove(path)
		d.mu.Lock()
		d.gone = d.gone[1:]
	}
}

func (d *FS) open(path string, end int64) (*file, error) {
	r, err := os.Open(path) //nolint:gosec // a name of raft-wal's in its own directory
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

// openWriter opens a file for direct I/O, or for plain writes if direct I/O is refused.
func (d *FS) openWriter(path string) (*os.File, error) {
	flags := os.O_WRONLY
	if !d.buffered {
		flags |= syscall.O_DIRECT
	}
	return os.OpenFile(path, flags, 0) //nolint:gosec // as above
}

// alignedBuffer returns page-aligned memory, as direct I/O needs it.
func alignedBuffer(size int) ([]byte, error) {
	return syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
}

// prepare prepares a segment in the background, unless there is one of that size or another
// preparation has not ended. It replaces one of another size. Errors do not matter: Create can do
// without.
func (d *FS) prepare(size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || d.making || d.ready == uint64(size) {
		return
	}
	d.making, d.ready = true, 0
	d.wg.Go(func() {
		err := d.makeReady(size)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.making = false
		if err == nil {
			d.ready = uint64(size)
		}
	})
}

var errStopped = errors.New("stopped")

// makeReady writes a file of zeros, a little at a time so that it does not delay appends.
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
