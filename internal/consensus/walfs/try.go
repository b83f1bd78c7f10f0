package walfs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/rawio"
)

// tryName is the name of the file for the trials.
const tryName = "try"

// Lacks names the features that the kernel, a sandbox or the file system refuses; "" if there are
// none. The log works without them, but more slowly.
func (d *FS) Lacks() string { return strings.Join(d.lacks, "; ") }

// try finds out which features are refused. It ignores a full disk, of which the first write to the
// log will report.
func (d *FS) try() error {
	path := filepath.Join(d.path, tryName)
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	p, err := alignedBuffer(block)
	if err != nil {
		return err
	}
	err = d.tryAllocation(path, p)
	if err == nil {
		d.tryDirect(path, p)
		d.tryAsync(path, p)
	} else if durable.Full(err) {
		err = nil
	}
	return errors.Join(err, os.RemoveAll(path), syscall.Munmap(p))
}

// refused reports whether err means that a feature is refused, and records that.
func (d *FS) refused(what string, err error) bool {
	if err == nil || durable.Full(err) || errors.Is(err, rawio.ErrNotBegun) {
		return false
	}
	d.lacks = append(d.lacks, what+": "+err.Error())
	return true
}

// tryAllocation creates the file with one block.
func (d *FS) tryAllocation(path string, p []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode) //nolint:gosec // a fixed name in our own directory
	if err != nil {
		return err
	}
	d.refused("allocation", durable.Allocate(f, block))
	_, err = f.Write(p)
	return errors.Join(err, f.Close())
}

// tryDirect writes with direct I/O.
func (d *FS) tryDirect(path string, p []byte) {
	f, err := d.openWriter(path)
	if err == nil {
		_, err = f.WriteAt(p, 0)
		err = errors.Join(err, f.Close())
	}
	d.buffered = d.refused("direct I/O (O_DIRECT)", err)
}

// tryAsync writes and syncs with asynchronous I/O.
func (d *FS) tryAsync(path string, p []byte) {
	const what = "asynchronous I/O"
	disk, err := rawio.NewDisk()
	if err != nil {
		d.refused(what, err)
		return
	}
	f, err := d.openWriter(path)
	if err == nil && !d.buffered {
		_, err = disk.Write(f.Fd(), p, 0)
	}
	if err == nil || errors.Is(err, rawio.ErrNotBegun) {
		err = disk.Sync(f.Fd())
	}
	if f != nil {
		err = errors.Join(err, f.Close())
	}
	if d.refused(what, err) {
		_ = disk.Close() // it is not used
		return
	}
	d.disk = disk
}
