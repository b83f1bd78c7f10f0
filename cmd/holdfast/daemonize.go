package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/config"
)

// daemonVariable is set in the environment of the daemonized child process, which reports a
// successful start on readyFD.
const (
	daemonVariable = "BACKGROUND_HOLDFAST"
	readyFD        = 3 // the first of exec.Cmd.ExtraFiles
)

// shouldDaemonize reports whether to run in the background. As in Redis, the daemonize directive is
// ignored if systemd supervises the process.
func (p program) shouldDaemonize(cfg *config.Config) bool {
	supervised := cfg.Supervised != config.SupervisedNo && lookup(p.environ, socketVariable) != ""
	return cfg.Daemonize && !supervised && lookup(p.environ, daemonVariable) == ""
}

// daemonize starts the node in a new process and session, waits until it is listening or has
// failed, and returns the exit code. The child logs any failure to logFile, or to the terminal if
// logFile is "".
func (p program) daemonize(ctx context.Context, logFile string) int {
	err := p.detach(ctx)
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		if logFile != "" {
			fmt.Fprintf(p.stderr, "holdfast: the node failed to start; see the end of %s\n", logFile)
		}
		return failed.ExitCode()
	}
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: daemonize: %v\n", err)
		return exitFailed
	}
	return exitOK
}

func (p program) detach(ctx context.Context) error {
	started, report, err := os.Pipe()
	if err != nil {
		return err
	}
	defer started.Close()
	cmd := exec.CommandContext(ctx, os.Args[0], p.args...) //nolint:gosec // re-executes this binary
	cmd.Env = append(slices.Clip(p.environ), daemonVariable+"=yes")
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = os.Stdout, os.Stderr, []*os.File{report}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	_ = report.Close()
	if err != nil {
		return err
	}
	if n, _ := started.Read(make([]byte, 1)); n == 1 {
		return nil
	}
	return cmd.Wait()
}

// releaseParent detaches a daemonized node from the terminal and lets the parent process exit. It
// does nothing in the foreground.
func releaseParent(environ []string) error {
	if lookup(environ, daemonVariable) == "" {
		return nil
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	for fd := range readyFD {
		if err := unix.Dup2(int(null.Fd()), fd); err != nil {
			return err
		}
	}
	report := os.NewFile(readyFD, "started")
	_, err = report.Write([]byte{1})
	return errors.Join(err, report.Close())
}

// writePid writes the process ID to path and returns a function that removes the file. It does
// nothing if path is empty. Errors are logged rather than returned.
func writePid(path string, log *slog.Logger) (remove func()) {
	if path == "" {
		return func() {}
	}
	const worldReadable = 0o644
	if err := os.WriteFile(path, []byte(strconv.Itoa(os.Getpid())+"\n"), worldReadable); err != nil {
		log.Warn("failed to write the pidfile", "err", err)
		return func() {}
	}
	return func() { _ = os.Remove(path) }
}
