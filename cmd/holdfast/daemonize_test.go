package main

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// With "daemonize yes", the command returns once the node is listening. The detached node runs
// until it receives SIGTERM and then removes its pidfile.
func TestDaemonize(t *testing.T) {
	dir, port := t.TempDir(), testkit.Ports(t)
	pidfile := filepath.Join(dir, "pid")
	run := func(more ...string) (output string, err error) {
		args := append([]string{
			"--daemonize", "yes", "--dir", filepath.Join(dir, "data"), "--bind", "127.0.0.1", "--port", strconv.Itoa(port),
			"--sentinel-port", "0", "--metrics-port", "0",
		}, more...)
		cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
		cmd.Env = append(os.Environ(), asProgram+"=1")
		out, err := cmd.CombinedOutput() // returns once the node has closed its stdout and stderr
		return string(out), err
	}
	if out, err := run("--pidfile", pidfile); err != nil || !strings.Contains(out, "msg=starting") {
		t.Fatalf("%v:\n%s", err, out)
	}
	text, err := os.ReadFile(pidfile)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(string(bytes.TrimSpace(text)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
	testkit.MustDial(t, testkit.Loopback(port)) // must succeed without retries
	if session, err := syscall.Getpgid(pid); err != nil || session != pid {
		t.Errorf("process %d is in group %d, %v", pid, session, err)
	}
	if out, err := run(); err == nil || !strings.Contains(out, "in use") {
		t.Errorf("a second node in the same directory exited with %v:\n%s", err, out)
	}
	logFile := filepath.Join(dir, "log")
	if out, err := run("--logfile", logFile); err == nil || !strings.Contains(out, "see the end of "+logFile) {
		t.Errorf("with a log file, the command exited with %v:\n%s", err, out)
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 10*time.Second, "node shutdown", func() error {
		if _, err := os.Stat(pidfile); !errors.Is(err, fs.ErrNotExist) {
			return errors.New("the pidfile exists")
		}
		return nil
	})
}
