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

// logTail is how much of a process's output a failed test shows, in bytes.
const logTail = 8 << 10

// Process is one process of a test. Its output goes to a file. It can be started again after it has
// ended. Its methods are for the test's goroutine, but Signal, Kill9, Stop, Cont and Pid may be
// called from any.
type Process struct {
	tb   testing.TB
	name string
	path string
	args []string
	env  []string
	host *Host  // where it runs, nil for this machine
	root string // its root directory, empty for the test's own
	log  string // path of the output file

	hostname string // empty for this machine's

	cmd  *exec.Cmd
	done chan struct{} // closed when cmd has ended
	err  error         // of Wait; read it after done
}

// Command describes a process to start.
type Command struct {
	Name string   // for messages
	Path string   // the executable, looked up in PATH if it has no slash
	Args []string // without the name of the executable
	Env  []string // added to this process's environment
	Host *Host    // where it runs, nil for this machine
	Root string   // its root directory, empty for the test's; another one needs a Sandbox
	Dir  string   // the existing directory of its log file
}

// NewProcess prepares a process without starting it. The end of the test kills it, and logs the end
// of its output if the test has failed.
func NewProcess(tb testing.TB, c Command) *Process {
	tb.Helper()
	p := &Process{
		tb: tb, name: c.Name, path: c.Path, args: c.Args, env: c.Env, host: c.Host, root: c.Root,
		log: filepath.Join(c.Dir, c.Name+".log"),
	}
	tb.Cleanup(func() {
		p.Kill9()
		if tb.Failed() {
			tb.Logf("end of the output of %s (%s):\n%s", p.name, strings.Join(p.args, " "), p.Tail(logTail))
		}
	})
	return p
}

// Use sets the executable for later starts.
func (p *Process) Use(path string) { p.path = path }

// SetHostname makes the next starts run under their own host name. It needs a Sandbox.
func (p *Process) SetHostname(name string) { p.hostname = name }

// Setenv sets an environment variable from the next start on.
func (p *Process) Setenv(name, value string) { p.env = append(slices.Clip(p.env), name+"="+value) }

// Start starts the process; its output is appended to its log.
func (p *Process) Start() {
	p.tb.Helper()
	if err := p.TryStart(); err != nil {
		p.tb.Fatalf("start %s: %v", p.name, err)
	}
}

// TryStart is Start for callers outside the test's goroutine.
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

// Running reports whether the process was started and has not ended.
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

// Pid returns the process id of the last start.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Name returns the name for messages.
func (p *Process) Name() string { return p.name }

// LogFile returns the path of the file with the output.
func (p *Process) LogFile() string { return p.log }

// Signal sends a signal and does not wait for its effect.
func (p *Process) Signal(sig syscall.Signal) {
	if p.Running() {
		_ = p.cmd.Process.Signal(sig)
	}
}

// Kill9 kills the process with SIGKILL and waits for its end.
func (p *Process) Kill9() {
	if !p.Running() {
		return
	}
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Stop suspends the process with SIGSTOP, and returns when all threads are suspended.
func (p *Process) Stop() {
	p.tb.Helper()
	p.Signal(syscall.SIGSTOP)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := Poll(ctx, p.suspended); err != nil {
		p.tb.Errorf("%s is not suspended: %v", p.name, err)
	}
}

// suspended returns an error while a thread still runs.
func (p *Process) suspended() error {
	stats, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Pid()))
	if err != nil {
		return err
	}
	for _, path := range stats {
		stat, err := os.ReadFile(path) //nolint:gosec // below /proc
		if err != nil {
			continue // the thread has ended
		}
		if _, rest, ok := strings.Cut(string(stat), ") "); ok && !strings.ContainsRune("TtZX", rune(rest[0])) {
			return fmt.Errorf("a thread is in state %c", rest[0])
		}
	}
	return nil
}

// Cont resumes a suspended process.
func (p *Process) Cont() { p.Signal(syscall.SIGCONT) }

// Term sends SIGTERM and returns the exit code. It fails the test if the process does not end
// within limit.
func (p *Process) Term(limit time.Duration) int {
	p.tb.Helper()
	p.Signal(syscall.SIGTERM)
	return p.WaitExit(limit)
}

// WaitExit waits for the end of the process and returns its exit code, -1 if a signal has killed
// it.
func (p *Process) WaitExit(limit time.Duration) int {
	p.tb.Helper()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode()
	case <-timer.C:
		p.tb.Fatalf("%s still runs after %v", p.name, limit)
		return -1
	}
}

// Tail returns the end of the output, at most n bytes.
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

// LogContains reports whether the output has a line that contains all of the words, in any case.
// Output of earlier starts counts as well.
func (p *Process) LogContains(words ...string) bool { return p.LogLines(words...) > 0 }

// LogLines returns the number of such lines.
func (p *Process) LogLines(words ...string) int {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return 0
	}
	count := 0
	for line := range bytes.Lines(text) {
		line = bytes.ToLower(line)
		lacks := func(w string) bool { return !bytes.Contains(line, []byte(strings.ToLower(w))) }
		if !slices.ContainsFunc(words, lacks) {
			count++
		}
	}
	return count
}

// withoutDirectives removes the settings of the tests: their names begin with HOLDFAST_, so a node
// would read them as directives.
func withoutDirectives(environ []string) []string {
	return slices.DeleteFunc(environ, func(v string) bool { return strings.HasPrefix(v, "HOLDFAST_") })
}
