//go:build !portable

package main

import (
	"errors"
	"os/exec"
	"syscall"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// A crashing node leaves no core dump, even if core dumps are enabled.
func TestCrashLeavesNoCoreDump(t *testing.T) {
	for name, crashed := range map[string]func() *exec.Cmd{
		"another process": func() *exec.Cmd {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", "ulimit -c unlimited; cd "+t.TempDir()+"; kill -ABRT $$")
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			return cmd
		},
		"a node": func() *exec.Cmd {
			cmd := startProcess(t, "ulimit -c unlimited; cd "+t.TempDir()+"; export GOTRACEBACK=crash;", "--port", "0", "--sentinel-port", "0", "--metrics-port", "0")
			if err := cmd.Process.Signal(syscall.SIGABRT); err != nil {
				t.Fatal(err)
			}
			return cmd
		},
	} {
		var exit *exec.ExitError
		if err := crashed().Wait(); !errors.As(err, &exit) {
			t.Fatalf("%s exited with %v", name, err)
		}
		status, ok := exit.Sys().(syscall.WaitStatus)
		if !ok || !status.Signaled() {
			t.Fatalf("%s was not killed by a signal: %v", name, exit)
		}
		switch {
		case name == "a node" && status.CoreDump():
			t.Error("the node dumped core")
		case name != "a node" && !status.CoreDump():
			testkit.Unavailable(t, "core dumps are disabled on this machine")
		}
	}
}
