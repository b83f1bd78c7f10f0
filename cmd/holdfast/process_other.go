//go:build !linux || portable

package main

import "golang.org/x/sys/unix"

// disableCoreDumps prevents a crash from writing passwords and tokens to disk.
func disableCoreDumps() error { return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) }

// preferOOMKill does nothing, because only Linux has oom_score_adj.
func preferOOMKill() {}
