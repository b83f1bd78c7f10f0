//go:build !linux || portable

package walfs

import "os"

// directFlag is zero because the portable build has no direct I/O.
const directFlag = 0

func dropCache(*os.File, int64) {}
