//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/holdfast/holdfast/internal/testkit"
)

// sandboxed is the internal subcommand that runs a task inside new namespaces.
const sandboxed = "sandboxed"

// task is work that needs its own network. Exactly one field is set. A child process receives the
// task as JSON, and prints it with the results filled in.
type task struct {
	Trial *trial
	Job   *job
	Zones *zones
}

// sandbox runs t in a child process.
func sandbox(progress io.Writer, t task) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	request, err := json.Marshal(t)
	if err != nil {
		return err
	}
	cmd := testkit.SandboxCommand(context.Background(), self, sandboxed, string(request))
	cmd.Stderr = progress
	reply, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("run in network namespaces: %w", err)
	}
	return json.Unmarshal(reply, &t)
}

// runTask is the child process of sandbox.
func runTask(request string, out, progress io.Writer) error {
	return withHost(progress, func(h *host) {
		var t task
		h.must(json.Unmarshal([]byte(request), &t))
		testkit.EnterSandbox(h)
		switch {
		case t.Trial != nil:
			t.Trial.run(h)
		case t.Zones != nil:
			t.Zones.run(h)
		default:
			t.Job.run(h)
		}
		h.must(json.NewEncoder(out).Encode(t))
	})
}
