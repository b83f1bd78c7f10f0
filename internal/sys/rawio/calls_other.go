//go:build race || !linux || portable

package rawio

import (
	"errors"
	"syscall"
)

// These variants use package syscall, which is portable. That package also tells the race detector
// that a write happens before the matching read, which matters if both ends are in the same
// process.

func read(fd uintptr, b []byte) (int, syscall.Errno) { return result(syscall.Read(int(fd), b)) }

func write(fd uintptr, b []byte) (int, syscall.Errno) { return result(syscall.Write(int(fd), b)) }

func result(n int, err error) (int, syscall.Errno) {
	errno, _ := errors.AsType[syscall.Errno](err)
	return n, errno
}
