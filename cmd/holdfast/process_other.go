//go:build !linux || portable

package main

import "golang.org/x/sys/unix"

// disableCoreDumps keeps passwords and tokens in the process's memory off the disk.
func disableCoreDumps() error { return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) }

// preferOOMKill does nothing, because only Linux has oom_score_adj.
func preferOOMKill() {}
