package testkit

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// logTail is the number of bytes of process output that a failed test prints.
const logTail = 8 << 10

// Process is a restartable child process whose output is written to a log file. Its methods must be
// called from the test goroutine, except for Signal, Kill9, Stop, Cont and Pid.
type Process struct {
	tb   testing.TB
	name string
	path string
	args []string
	env  []string
	host *Host  // nil for the local machine
	root string // chroot directory, if any
	log  string // path of the log file

	hostname string // overrides the host name if not empty

	cmd  *exec.Cmd
	done chan struct{} // closed when cmd exits
	err  error         // result of cmd.Wait; valid once done is closed
}

// Command describes a process to start.
type Command struct {
	Name string   // label for messages
	Path string   // the executable, looked up in PATH if it has no slash
	Args []string // excluding the executable name
	Env  []string // added to the current environment
	Host *Host    // host to run on; nil for the local machine
	Root string   // optional chroot directory; requires a Sandbox
	Dir  string   // existing directory for the log file
}

// NewProcess prepares a process without starting it. Test cleanup kills the process and, if the
// test failed, logs the tail of its output.
func NewProcess(tb testing.TB, c Command) *Process {
	tb.Helper()
	p := &Process{
		tb: tb, name: c.Name, path: c.Path, args: c.Args, env: c.Env, host: c.Host, root: c.Root,
		log: filepath.Join(c.Dir, c.Name+".log"),
	}
	tb.Cleanup(func() {
		p.Kill9()
		if tb.Failed() {
			tb.Logf("log tail of %s (%s):\n%s", p.name, strings.Join(p.args, " "), p.Tail(logTail))
		}
	})
	return p
}

// SetPath sets the executable for subsequent starts.
func (p *Process) SetPath(path string) { p.path = path }

// AddArgs appends command-line arguments for the next Start.
func (p *Process) AddArgs(args ...string) { p.args = append(slices.Clip(p.args), args...) }

// SetHostname sets the host name for subsequent starts. It requires a Sandbox.
func (p *Process) SetHostname(name string) { p.hostname = name }

// Setenv sets an environment variable for subsequent starts.
func (p *Process) Setenv(name, value string) { p.env = append(slices.Clip(p.env), name+"="+value) }

// Start starts the process, appending its output to the log file.
func (p *Process) Start() {
	p.tb.Helper()
	if err := p.TryStart(); err != nil {
		p.tb.Fatalf("start %s: %v", p.name, err)
	}
}

// TryStart is like Start but returns an error, so it can be called outside the test goroutine.
func (p *Process) TryStart() error {
	out, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := exec.CommandContext(context.Background(), p.path, p.args...) //nolint:gosec // set by the test
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(withoutDirectives(os.Environ()), p.env...)
	if p.root != "" {
		cmd.Dir = "/"
	}
	KillWithParent(cmd)
	cmd.SysProcAttr.Chroot = p.root
	if p.hostname != "" {
		unshareHostname(cmd)
		cmd.Path = "/bin/sh"
		cmd.Args = append([]string{"sh", "-c", `hostname "$0" && exec "$@"`, p.hostname}, cmd.Args...)
	}
	start := cmd.Start
	if p.host != nil {
		start = func() error { return p.host.Do(cmd.Start) }
	}
	if err := start(); err != nil {
		return err
	}
	done := make(chan struct{})
	p.cmd, p.done = cmd, done
	go func() {
		p.err = cmd.Wait()
		close(done)
	}()
	return nil
}

// Running reports whether the process has started and not yet exited.
func (p *Process) Running() bool {
	if p.cmd == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Pid returns the process ID from the most recent start.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Name returns the label used in messages.
func (p *Process) Name() string { return p.name }

// LogFile returns the path of the log file.
func (p *Process) LogFile() string { return p.log }

// Signal sends a signal and does not wait for its effect.
func (p *Process) Signal(sig syscall.Signal) {
	if p.Running() {
		_ = p.cmd.Process.Signal(sig)
	}
}

// Kill9 sends SIGKILL and waits for the process to exit.
func (p *Process) Kill9() {
	if !p.Running() {
		return
	}
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Stop sends SIGSTOP and waits until all threads are suspended.
func (p *Process) Stop() {
	p.tb.Helper()
	p.Signal(syscall.SIGSTOP)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := Poll(ctx, p.checkSuspended); err != nil {
		p.tb.Errorf("%s is not suspended: %v", p.name, err)
	}
}

// checkSuspended returns an error if any thread is still running.
func (p *Process) checkSuspended() error {
	stats, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Pid()))
	if err != nil {
		return err
	}
	for _, path := range stats {
		stat, err := os.ReadFile(path) //nolint:gosec // path is under /proc
		if err != nil {
			continue // the thread has exited
		}
		if _, rest, ok := strings.Cut(string(stat), ") "); ok && !strings.ContainsRune("TtZX", rune(rest[0])) {
			return fmt.Errorf("a thread is in state %c", rest[0])
		}
	}
	return nil
}

// Cont resumes a suspended process.
func (p *Process) Cont() { p.Signal(syscall.SIGCONT) }

// Term sends SIGTERM and returns the exit code. It fails the test if the process does not exit
// within limit.
func (p *Process) Term(limit time.Duration) int {
	p.tb.Helper()
	p.Signal(syscall.SIGTERM)
	return p.WaitExit(limit)
}

// WaitExit waits for the process to exit and returns its exit code, or -1 if it was killed by a
// signal.
func (p *Process) WaitExit(limit time.Duration) int {
	p.tb.Helper()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode()
	case <-timer.C:
		p.tb.Fatalf("%s still running after %v", p.name, limit)
		return -1
	}
}

// Tail returns the last n bytes of output, or all of it if there is less.
func (p *Process) Tail(n int64) string {
	file, err := os.Open(p.log)
	if err != nil {
		return err.Error()
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.Size() > n {
		_, _ = file.Seek(-n, io.SeekEnd)
	}
	text, _ := io.ReadAll(io.LimitReader(file, n))
	return string(text)
}

// LogContains reports whether any log line contains all the given substrings, ignoring case. Output
// from earlier starts is included.
func (p *Process) LogContains(substrings ...string) bool { return p.LogLines(substrings...) > 0 }

// LogLines returns the number of log lines that contain all the given substrings, ignoring case.
func (p *Process) LogLines(substrings ...string) int {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return 0
	}
	count := 0
	for line := range bytes.Lines(text) {
		line = bytes.ToLower(line)
		lacks := func(w string) bool { return !bytes.Contains(line, []byte(strings.ToLower(w))) }
		if !slices.ContainsFunc(substrings, lacks) {
			count++
		}
	}
	return count
}

// withoutDirectives removes the HOLDFAST_* variables that configure tests, because a node would
// parse them as directives.
func withoutDirectives(environ []string) []string {
	return slices.DeleteFunc(environ, func(v string) bool { return strings.HasPrefix(v, "HOLDFAST_") })
}
