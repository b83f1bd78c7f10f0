package datadir

import (
	"testing"

	"golang.org/x/sys/unix"
)

// A directory can be reopened while a forked child process still holds a copy of the lock's file
// descriptor, as it does until it calls exec.
func TestReleaseUnlocksInheritedDescriptors(t *testing.T) {
	path := t.TempDir()
	for range 2 {
		d, err := openDirectory(path)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(d.lock.Fd())) // shares the lock, as after fork
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(inherited) })
		if err := d.release(); err != nil {
			t.Fatal(err)
		}
	}
}
