package walfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/rawio"
)

const (
	block       = 4096 // direct I/O alignment; no disk has larger sectors
	bufferBytes = 1 << 20
	// padBytes is the minimum length of a write that extends into unwritten blocks. More padding
	// would delay that append noticeably, and less would make more syncs update metadata.
	padBytes = 128 << 10

	maxDeclined = 16 // a file stops using asynchronous I/O after this many declined writes in a row
)

// file is a segment file. One goroutine writes; any number may read synced data.
type file struct {
	dir    *FS
	r      *os.File // reads through the page cache
	w      *os.File
	direct bool // w bypasses the page cache

	size     int64  // length of the file when it was opened
	padded   int64  // end of the last padded write
	end      int64  // the file contains only zeros from this offset on
	buf      []byte // page-aligned write buffer
	tailAt   int64  // file offset of the block cached at the start of buf; -1 if none
	declined int    // consecutive writes that could not be asynchronous
	unsynced bool   // the directory entry has not been synced yet
}

// findEnd sets f.end just past the last nonzero byte, where raft-wal will continue writing.
func (f *file) findEnd() error {
	for f.end = f.size; f.end > 0; {
		n := min(f.end, bufferBytes)
		if _, err := f.r.ReadAt(f.buf[:n], f.end-n); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if left := int64(Written(f.buf[:n])); left > 0 {
			f.end += left - n
			return nil
		}
		f.end -= n
	}
	return nil
}

// Written returns the length of b without trailing zeros. It compares whole blocks because a
// segment is often mostly zeros.
func Written(b []byte) int {
	var zeros [block]byte
	for len(b) >= block && bytes.Equal(b[len(b)-block:], zeros[:]) {
		b = b[:len(b)-block]
	}
	return len(bytes.TrimRight(b, "\x00"))
}

// ReadAt implements io.ReaderAt.
func (f *file) ReadAt(p []byte, at int64) (int, error) { return f.r.ReadAt(p, at) }

// WriteAt implements io.WriterAt. It may also write the zeros that follow the range.
func (f *file) WriteAt(p []byte, at int64) (int, error) {
	if !f.direct {
		n, err := f.w.WriteAt(p, at)
		f.end = max(f.end, at+int64(n))
		return n, err
	}
	done := 0
	for done < len(p) {
		n, err := f.writeBlocks(p[done:], at+int64(done))
		done += n
		if err != nil {
			f.tailAt = -1
			return done, err
		}
	}
	return done, nil
}

// writeBlocks writes as much of p as fits in the buffer. It writes whole blocks, so it also
// rewrites the existing bytes that surround p in the first and last blocks.
func (f *file) writeBlocks(p []byte, at int64) (int, error) {
	first := at - at%block
	before := int(at - first)
	n := min(len(p), len(f.buf)-before)
	end := at + int64(n)
	last := (end + block - 1) / block * block // end of the last block
	if last > f.padded {
		last = max(last, min(first+padBytes, f.size/block*block))
		f.padded = last
	}
	if err := f.load(first, before); err != nil {
		return 0, err
	}
	copy(f.buf[before:], p[:n])
	if err := f.loadRest(first, end, last); err != nil {
		return 0, err
	}
	if err := f.put(f.buf[:last-first], first); err != nil {
		return 0, err
	}
	f.keepTail(first, end)
	f.end = max(f.end, end)
	return n, nil
}

func (f *file) put(p []byte, at int64) error {
	if f.dir.disk != nil && f.declined < maxDeclined {
		n, err := f.dir.disk.Write(f.w.Fd(), p, at)
		switch {
		case err == nil && n == len(p):
			f.declined = 0
			return nil
		case err != nil && !errors.Is(err, rawio.ErrNotStarted):
			return f.failed("write", err)
		}
		f.declined++
		// Drop cached pages, such as those read by findEnd, because they would block the next
		// asynchronous write.
		dropCache(f.r, at)
	}
	_, err := f.w.WriteAt(p, at)
	return err
}

// load fills the start of the buffer with n bytes from the given file offset.
func (f *file) load(first int64, n int) error {
	if n == 0 || f.tailAt == first {
		return nil
	}
	return f.read(f.buf[:n], first)
}

// loadRest fills the rest of the blocks up to last with the file contents that follow the written
// range.
func (f *file) loadRest(first, end, last int64) error {
	rest := f.buf[end-first : last-first]
	if end < f.end {
		return f.read(rest, end)
	}
	clear(rest)
	return nil
}

// read fills p, padding with zeros past the end of the file.
func (f *file) read(p []byte, at int64) error {
	n, err := f.r.ReadAt(p, at)
	if errors.Is(err, io.EOF) {
		clear(p[n:])
		return nil
	}
	return err
}

// keepTail moves a partial last block to the front of the buffer, where the next write continues.
func (f *file) keepTail(first, end int64) {
	f.tailAt = -1
	if end%block == 0 {
		return
	}
	f.tailAt = end - end%block
	copy(f.buf[:block], f.buf[f.tailAt-first:])
}

// Sync syncs the file's contents and, if necessary, its directory entry.
func (f *file) Sync() error {
	if err := f.syncData(); err != nil {
		return f.failed("fdatasync", err)
	}
	if f.unsynced {
		if err := durable.Sync(f.dir.path); err != nil {
			return err
		}
		f.unsynced = false
	}
	return nil
}

func (f *file) syncData() error {
	if f.dir.disk != nil {
		if err := f.dir.disk.Sync(f.w.Fd()); !errors.Is(err, rawio.ErrNotStarted) {
			return err
		}
	}
	return durable.Datasync(f.w)
}

func (f *file) failed(op string, err error) error {
	return &os.PathError{Op: op, Path: filepath.Base(f.w.Name()), Err: err}
}

// Close closes the file.
func (f *file) Close() error {
	err := errors.Join(f.w.Close(), f.r.Close())
	if f.buf != nil {
		err = errors.Join(err, syscall.Munmap(f.buf))
		f.buf = nil
	}
	return err
}
