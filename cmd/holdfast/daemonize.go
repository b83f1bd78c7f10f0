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

// inBackground in the environment says that the process is a node in the background. It reports on
// startedFile that it has started.
const (
	inBackground = "BACKGROUND_HOLDFAST"
	startedFile  = 3 // the first of exec.Cmd.ExtraFiles
)

// leaves reports whether the node is to go into the background. As with Redis it does not if systemd
// watches the process.
func (p program) leaves(cfg *config.Config) bool {
	watched := cfg.Supervised != config.SupervisedNo && lookup(p.environ, socketVariable) != ""
	return cfg.Daemonize && !watched && lookup(p.environ, inBackground) == ""
}

// background starts the node in a process and a session of its own. It returns when that node
// listens, or has failed; the result is the exit code. The node has said why in logFile, or to the
// terminal if that is empty.
func (p program) background(ctx context.Context, logFile string) int {
	err := p.detach(ctx)
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		if logFile != "" {
			fmt.Fprintf(p.stderr, "holdfast: the node has not started; the end of %s says why\n", logFile)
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
	cmd := exec.CommandContext(ctx, os.Args[0], p.args...) //nolint:gosec // this program
	cmd.Env = append(slices.Clip(p.environ), inBackground+"=yes")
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

// hasStarted lets go of the terminal if this is a node in the background, and ends the process that
// has started it.
func hasStarted(environ []string) error {
	if lookup(environ, inBackground) == "" {
		return nil
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	for standard := range startedFile {
		if err := unix.Dup2(int(null.Fd()), standard); err != nil {
			return err
		}
	}
	report := os.NewFile(startedFile, "started")
	_, err = report.Write([]byte{1})
	return errors.Join(err, report.Close())
}

// writePid writes the id of this process into the file, "" for none, and returns what removes it. A
// node runs without the file, too.
func writePid(path string, log *slog.Logger) (remove func()) {
	if path == "" {
		return func() {}
	}
	const everybody = 0o644
	if err := os.WriteFile(path, []byte(strconv.Itoa(os.Getpid())+"\n"), everybody); err != nil {
		log.Warn("cannot write the pidfile", "err", err)
		return func() {}
	}
	return func() { _ = os.Remove(path) }
}
