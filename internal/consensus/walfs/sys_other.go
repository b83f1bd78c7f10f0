//go:build !linux || portable

package walfs

import "os"

// directFlag is zero because the portable build has no direct I/O.
const directFlag = 0

// Datasync flushes f to disk with a full sync.
func Datasync(f *os.File) error { return f.Sync() }

func dropCache(*os.File, int64) {}
