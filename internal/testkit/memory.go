package testkit

import (
	"os"
	"testing"
)

// MemoryDir returns a temporary directory in memory if the machine has one with enough space, and
// tb.TempDir otherwise. A disk that stalls for longer than a short election timeout would cause
// elections in tests that do not expect them.
func MemoryDir(tb testing.TB) string {
	tb.Helper()
	const memory, room = "/dev/shm", 1 << 30
	if tmpfsFree(memory) < room {
		return tb.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "holdfast-") //nolint:usetesting // tb.TempDir is not in memory
	if err != nil {
		return tb.TempDir()
	}
	removeLater(tb, dir)
	return dir
}

// DiskDir returns a temporary directory on a disk. tb.TempDir may be in memory, where files count as
// memory of a control group.
func DiskDir(tb testing.TB) string {
	tb.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "holdfast-") //nolint:usetesting // tb.TempDir may be in memory
	if err != nil {
		tb.Fatal(err)
	}
	removeLater(tb, dir)
	return dir
}

func removeLater(tb testing.TB, dir string) {
	tb.Helper()
	tb.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			tb.Errorf("remove %s: %v", dir, err)
		}
	})
}
