//go:build !portable

package walfs

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const directFlag = unix.O_DIRECT

// Datasync flushes the contents of f to disk, skipping metadata that is not needed to read them.
// It uses package syscall because the simulator cannot intercept package unix.
func Datasync(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func dropCache(f *os.File, at int64) {
	_ = unix.Fadvise(int(f.Fd()), at, 0, unix.FADV_DONTNEED) // a failure only slows down writes
}
