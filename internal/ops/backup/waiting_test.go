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

// A file server that does not answer holds up nobody whose time is over. Here that is a pipe without a writer.
func TestAFolderThatDoesNotAnswer(t *testing.T) {
	dir := testkit.MemoryDir(t)
	place, pipe := open(t, dir), filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := place.Read(ctx, "pipe"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	if err := place.Write(t.Context(), "a/b/c", []byte("x")); err != nil {
		t.Error(err)
	}
	if f, err := os.OpenFile(pipe, os.O_RDWR, 0); err != nil || f.Close() != nil { // the read ends
		t.Error(err)
	}
}
