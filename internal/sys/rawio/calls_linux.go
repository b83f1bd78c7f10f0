//go:build !race && !portable

package rawio

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

func read(fd uintptr, b []byte) (int, syscall.Errno) { return rawTransfer(unix.SYS_READ, fd, b) }

func write(fd uintptr, b []byte) (int, syscall.Errno) { return rawTransfer(unix.SYS_WRITE, fd, b) }

func rawTransfer(call, fd uintptr, b []byte) (int, syscall.Errno) {
	n, _, errno := unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b))) //nolint:gosec // as unix.Read and unix.Write do
	return int(n), errno
}
