//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// host implements enough of testing.TB to use the testkit helpers outside a test. It is not safe
// for concurrent use.
type host struct {
	testing.TB // nil; the helpers only call the methods defined below

	out      io.Writer
	cleanups []func()
	failed   bool
}

// errFatal is wrapped by the panic value that Fatal raises and withHost recovers.
var errFatal = errors.New("failed")

// Helper is a no-op.
func (h *host) Helper() {}

// Context returns a context that is never canceled.
func (h *host) Context() context.Context { return context.Background() }

// Failed reports whether a helper has failed.
func (h *host) Failed() bool { return h.failed }

// Cleanup registers f to be called by close.
func (h *host) Cleanup(f func()) { h.cleanups = append(h.cleanups, f) }

// Logf writes a line to h.out.
func (h *host) Logf(format string, args ...any) { fmt.Fprintf(h.out, format+"\n", args...) }

// Fatal aborts the function running under withHost.
func (h *host) Fatal(args ...any) { h.fail(fmt.Sprint(args...)) }

// Fatalf is like Fatal with a format string.
func (h *host) Fatalf(format string, args ...any) { h.fail(fmt.Sprintf(format, args...)) }

// Skipf calls Fatalf, because a measurement must not be skipped.
func (h *host) Skipf(format string, args ...any) { h.Fatalf(format, args...) }

func (h *host) fail(text string) {
	h.failed = true
	panic(fmt.Errorf("%w: %s", errFatal, text)) //nolint:forbidigo // recovered by withHost; Fatal must not return
}

// TempDir creates a temporary directory, which close removes.
func (h *host) TempDir() string {
	dir, err := os.MkdirTemp("", "holdfast-bench-")
	h.must(err)
	h.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// withHost calls f with a new host, which it closes afterward. If f calls Fatal, withHost returns
// that failure as an error.
func withHost(out io.Writer, f func(h *host)) (err error) {
	h := &host{out: out}
	defer h.close()
	defer func() {
		switch v := recover().(type) {
		case nil:
		case error:
			if !errors.Is(v, errFatal) {
				panic(v) //nolint:forbidigo // not raised by Fatal
			}
			err = v
		default:
			panic(v) //nolint:forbidigo // not raised by Fatal
		}
	}()
	f(h)
	return nil
}

// close runs the cleanups in reverse order of registration.
func (h *host) close() {
	for len(h.cleanups) > 0 {
		last := len(h.cleanups) - 1
		f := h.cleanups[last]
		h.cleanups = h.cleanups[:last]
		f()
	}
}

// run runs a program to completion, and calls Fatal if the program fails.
func (h *host) run(program string, args ...string) {
	cmd := exec.CommandContext(h.Context(), program, args...) //nolint:gosec // a system tool or the binary under test
	testkit.KillWithParent(cmd)
	if out, err := cmd.CombinedOutput(); err != nil {
		h.Fatalf("%v: %v: %s", cmd, err, out)
	}
}

// must calls Fatal if err is not nil.
func (h *host) must(err error) {
	if err != nil {
		h.Fatal(err)
	}
}
