//go:build !portable

package durable

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// startWriteback waits for earlier writeback of f and starts writing its dirty pages.
func startWriteback(f *os.File) {
	const waitBefore, write = 1, 2                                 // SYNC_FILE_RANGE_*
	_ = syscall.SyncFileRange(int(f.Fd()), 0, 0, waitBefore|write) // best effort
}

// disableReadahead makes the kernel read only the requested parts of f.
func disableReadahead(f *os.File) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // best effort
}

// prefetch starts reading a range of f into the page cache.
func prefetch(f *os.File, offset, length int64) {
	_ = unix.Fadvise(int(f.Fd()), offset, length, unix.FADV_WILLNEED) // best effort
}

// Allocate reserves disk space for the first size bytes of an empty file. It returns
// errors.ErrUnsupported if the kernel, a sandbox or the file system does not support preallocation.
func Allocate(f *os.File, size int64) error {
	const tries = 100 // on tmpfs, any signal interrupts the call
	err := error(syscall.EINTR)
	for n := 0; n < tries && errors.Is(err, syscall.EINTR); n++ {
		err = syscall.Fallocate(int(f.Fd()), 0, 0, size)
	}
	if err == nil || IsDiskFull(err) || errors.Is(err, syscall.EFBIG) || errors.Is(err, syscall.EIO) {
		return os.NewSyscallError("fallocate", err)
	}
	return fmt.Errorf("%w: %w", errors.ErrUnsupported, os.NewSyscallError("fallocate", err))
}

// Datasync flushes the contents of f to disk, skipping metadata that is not needed to read them.
// It uses package syscall because the simulator cannot intercept package unix.
func Datasync(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
