//go:build !portable

package main

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// forbidDumps keeps the memory of the process, which has passwords and tokens in it, off the disk.
// The limit alone does not stop a program that the kernel gives dumps to. Other processes of the
// same user then cannot read the memory either.
func forbidDumps() error {
	return errors.Join(
		unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}),
		unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
}

// yieldMemory has the kernel end this process first if memory runs out. It is for commands that need much
// of it, because a node may run on the same machine.
func yieldMemory() {
	const first = "1000"
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(first), 0) // without it the kernel chooses
}
