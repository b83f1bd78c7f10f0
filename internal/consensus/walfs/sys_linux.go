//go:build !portable

package walfs

import (
	"os"

	"golang.org/x/sys/unix"
)

const directFlag = unix.O_DIRECT

func dropCache(f *os.File, at int64) {
	_ = unix.Fadvise(int(f.Fd()), at, 0, unix.FADV_DONTNEED) // a failure only slows down writes
}
