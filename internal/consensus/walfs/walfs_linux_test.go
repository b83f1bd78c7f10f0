//go:build !portable

package walfs

import (
	"bytes"
	"io"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Segments use direct I/O if the file system supports it.
func TestWritesAreDirect(t *testing.T) {
	d := newDirectory(t)
	f := create(t, d, "a")
	flags, err := unix.FcntlInt(f.w.Fd(), unix.F_GETFL, 0)
	if err != nil {
		t.Fatal(err)
	}
	want := allowsDirect(t, filepath.Join(d.path, "plain"))
	if got := flags&unix.O_DIRECT != 0; got != want || f.direct != want {
		t.Errorf("O_DIRECT flag: %v, block writes: %v; supported by the file system: %v", got, f.direct, want)
	}
}

// allowsDirect reports whether a new file can be written with O_DIRECT.
func allowsDirect(t *testing.T, path string) bool {
	t.Helper()
	p, err := alignedBuffer(block)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(p)
	fd, err := unix.Open(path, unix.O_CREAT|unix.O_WRONLY|unix.O_DIRECT, 0o600)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	_, err = unix.Write(fd, p)
	return err == nil
}

// After a restart the tail segment is still written asynchronously, even though it was read through
// the page cache. A busy disk may decline some writes.
func TestReopenedSegmentIsWrittenAsynchronously(t *testing.T) {
	const (
		large  = 8 << 20
		before = 1 << 20
		after  = 4 * maxDeclined
	)
	d := newDirectory(t)
	w, err := d.Create(d.path, "1", large)
	if err != nil {
		t.Fatal(err)
	}
	f := w.(*file)
	entry := bytes.Repeat([]byte("x"), block)
	for at := int64(0); at < before; at += block {
		if _, err := f.WriteAt(entry, at); err != nil {
			t.Fatal(err)
		}
	}
	if f.declined > 0 {
		testkit.Unavailable(t, "the disk does not accept asynchronous writes")
	}
	f = reopen(t, d, f)
	// Read the segment, as raft-wal does to find its end.
	if _, err := io.Copy(io.Discard, io.NewSectionReader(f, 0, before+block)); err != nil {
		t.Fatal(err)
	}
	for i := range int64(after) {
		if _, err := f.WriteAt(entry, before+i*block); err != nil {
			t.Fatal(err)
		}
	}
	if f.declined == maxDeclined {
		t.Errorf("the file stopped using asynchronous I/O within %d writes", after)
	}
}
