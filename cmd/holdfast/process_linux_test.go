//go:build !portable

package main

import (
	"errors"
	"os/exec"
	"syscall"
	"testing"
)

// The memory of a node that crashes is not written to the disk, even if the system would do so.
func TestCrashLeavesNoDump(t *testing.T) {
	for name, crashed := range map[string]func() *exec.Cmd{
		"another process": func() *exec.Cmd {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", "ulimit -c unlimited; cd "+t.TempDir()+"; kill -ABRT $$")
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			return cmd
		},
		"a node": func() *exec.Cmd {
			cmd := started(t, "ulimit -c unlimited; cd "+t.TempDir()+"; export GOTRACEBACK=crash;", "--port", "0", "--sentinel-port", "0", "--metrics-port", "0")
			if err := cmd.Process.Signal(syscall.SIGABRT); err != nil {
				t.Fatal(err)
			}
			return cmd
		},
	} {
		var exit *exec.ExitError
		if err := crashed().Wait(); !errors.As(err, &exit) {
			t.Fatalf("%s ended with %v", name, err)
		}
		status, ok := exit.Sys().(syscall.WaitStatus)
		if !ok || !status.Signaled() {
			t.Fatalf("%s was not killed by a signal: %v", name, exit)
		}
		switch {
		case name == "a node" && status.CoreDump():
			t.Error("there is a dump")
		case name != "a node" && !status.CoreDump():
			t.Skip("this machine writes no dumps")
		}
	}
}
