//go:build !portable

package main

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// disableCoreDumps prevents a crash from writing passwords and tokens to disk. RLIMIT_CORE alone
// does not stop dumps that are piped to a handler. Clearing the dumpable flag stops those too, and
// also prevents other processes of the same user from reading this process's memory.
func disableCoreDumps() error {
	return errors.Join(
		unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}),
		unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
}

// preferOOMKill makes this process the OOM killer's first choice. Memory-hungry commands call it to
// protect a node on the same machine.
func preferOOMKill() {
	const first = "1000"
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(first), 0) // best effort
}
