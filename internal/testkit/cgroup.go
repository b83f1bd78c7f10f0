package testkit

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// WithMemoryLimit returns the path of a wrapper script that runs the binary at path in a cgroup
// with the given memory limit, as a container would. The kernel kills the process if it exceeds the
// limit. The test is skipped if no cgroup can be created.
func WithMemoryLimit(tb testing.TB, path string, bytes int64) string {
	tb.Helper()
	dir, err := createCgroup(fmt.Sprintf("holdfast-test-%d", os.Getpid()), bytes)
	if err != nil {
		Unavailable(tb, "cannot create a memory cgroup: %v", err)
	}
	tb.Cleanup(func() {
		Eventually(tb, 10*time.Second, "cgroup removed", func() error { return os.Remove(dir) })
	})
	program := filepath.Join(tb.TempDir(), "in-group")
	text := fmt.Sprintf("#!/bin/sh\necho $$ > '%s/cgroup.procs' && exec '%s' \"$@\"\n", dir, path)
	if err := os.WriteFile(program, []byte(text), 0o700); err != nil { //nolint:gosec // must be executable
		tb.Fatal(err)
	}
	return program
}

// createCgroup creates a memory cgroup as a child of this process's cgroup. If that fails, it
// creates a sibling instead, because cgroup v2 does not allow memory limits on the children of a
// cgroup that contains processes.
func createCgroup(name string, bytes int64) (dir string, err error) {
	const mount = "/sys/fs/cgroup"
	list, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	err = fmt.Errorf("no memory controller in %q", list)
	for line := range strings.Lines(string(list)) {
		// The format is hierarchy:controllers:path. The controller list is empty for cgroup v2.
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, current, _ := strings.Cut(rest, ":")
		var parents []string
		file := "memory.max"
		switch controllers {
		case "":
			parents = []string{filepath.Join(mount, current), filepath.Join(mount, filepath.Dir(current))}
		case "memory":
			parents, file = []string{filepath.Join(mount, "memory", current)}, "memory.limit_in_bytes"
		}
		for _, parent := range parents {
			dir := filepath.Join(parent, name)
			if err = os.Mkdir(dir, 0o755); err != nil { //nolint:gosec // usual cgroup permissions
				continue
			}
			if err = os.WriteFile(filepath.Join(dir, file), fmt.Append(nil, bytes), 0); err == nil {
				return dir, nil
			}
			_ = os.Remove(dir)
		}
	}
	return "", err
}
