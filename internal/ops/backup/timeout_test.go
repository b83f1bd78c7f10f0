package backup_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// An unresponsive file server, simulated by a pipe without a writer, does not block callers past
// their deadline.
func TestUnresponsiveDirectoryTimesOut(t *testing.T) {
	dir := testkit.MemoryDir(t)
	target, pipe := open(t, dir), filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := target.Read(ctx, "pipe"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	if err := target.Write(t.Context(), "a/b/c", []byte("x")); err != nil {
		t.Error(err)
	}
	// Unblock the read.
	if f, err := os.OpenFile(pipe, os.O_RDWR, 0); err != nil || f.Close() != nil {
		t.Error(err)
	}
}
