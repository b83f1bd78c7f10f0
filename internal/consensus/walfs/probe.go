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

const probeName = "try"

// Unavailable lists the I/O features that the kernel, a sandbox or the file system does not
// support, or returns "" if there are none. The log works without them, but more slowly.
func (d *FS) Unavailable() string { return strings.Join(d.unavailable, "; ") }

// probe detects unavailable features. It ignores disk-full errors, because the first log write will
// report them.
func (d *FS) probe() error {
	path := filepath.Join(d.path, probeName)
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	p, err := alignedBuffer(block)
	if err != nil {
		return err
	}
	err = d.probeAllocation(path, p)
	if err == nil {
		d.probeDirect(path, p)
		d.probeAsync(path, p)
	} else if durable.IsDiskFull(err) {
		err = nil
	}
	return errors.Join(err, os.RemoveAll(path), syscall.Munmap(p))
}

// noteUnavailable reports whether err means that a feature is unavailable, and records it if so.
func (d *FS) noteUnavailable(what string, err error) bool {
	if err == nil || durable.IsDiskFull(err) || errors.Is(err, rawio.ErrNotStarted) {
		return false
	}
	d.unavailable = append(d.unavailable, what+": "+err.Error())
	return true
}

func (d *FS) probeAllocation(path string, p []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode) //nolint:gosec // a fixed name in the data directory
	if err != nil {
		return err
	}
	d.noteUnavailable("allocation", durable.Allocate(f, block))
	_, err = f.Write(p)
	return errors.Join(err, f.Close())
}

func (d *FS) probeDirect(path string, p []byte) {
	if directFlag == 0 {
		d.buffered = d.noteUnavailable("direct I/O", errors.ErrUnsupported)
		return
	}
	f, err := d.openWriter(path)
	if err == nil {
		_, err = f.WriteAt(p, 0)
		err = errors.Join(err, f.Close())
	}
	d.buffered = d.noteUnavailable("direct I/O (O_DIRECT)", err)
}

func (d *FS) probeAsync(path string, p []byte) {
	const what = "asynchronous I/O"
	disk, err := rawio.NewDisk()
	if err != nil {
		d.noteUnavailable(what, err)
		return
	}
	f, err := d.openWriter(path)
	if err == nil && !d.buffered {
		_, err = disk.Write(f.Fd(), p, 0)
	}
	if err == nil || errors.Is(err, rawio.ErrNotStarted) {
		err = disk.Sync(f.Fd())
	}
	if f != nil {
		err = errors.Join(err, f.Close())
	}
	if d.noteUnavailable(what, err) {
		_ = disk.Close() // the AIO context has no pending I/O
		return
	}
	d.disk = disk
}
