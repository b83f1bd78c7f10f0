package testkit

import (
	"os"
	"testing"
)

// MemoryDir returns a temporary directory on a tmpfs if one has enough free space, and tb.TempDir
// otherwise. This prevents disk stalls longer than a short election timeout from causing unexpected
// elections.
func MemoryDir(tb testing.TB) string {
	tb.Helper()
	const memory, minFree = "/dev/shm", 3 << 30 // a node reserves more than 100 MiB, and many start at once
	if tmpfsFree(memory) < minFree {
		return tb.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "holdfast-") //nolint:usetesting // tb.TempDir is not in memory
	if err != nil {
		return tb.TempDir()
	}
	removeLater(tb, dir)
	return dir
}

// DiskDir returns a temporary directory on disk. tb.TempDir may be on a tmpfs, where files count
// toward a cgroup's memory limit.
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
