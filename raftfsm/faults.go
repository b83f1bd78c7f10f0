//go:build faults

package raftfsm

import (
	"os"
	"syscall"

	"github.com/holdfast/holdfast/internal/command"
)

// If faultKey is set, any write to that key kills the process.
var faultKey = os.Getenv("FAULT_CRASH_KEY")

// crashFault kills the process in the middle of a request, as the OOM killer would.
func crashFault(c *command.Call) {
	if faultKey != "" && string(c.Spec.FirstKey(c.Args)) == faultKey {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // cannot fail for the current process
		select {}
	}
}
