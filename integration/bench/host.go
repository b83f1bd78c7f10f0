//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/pprof"
	"testing"
)

// host implements enough of testing.TB to use the testkit helpers outside a test. It is not safe
// for concurrent use.
type host struct {
	testing.TB // nil; the helpers only call the methods defined below

	out      io.Writer
	cleanups []func()
	failed   bool
}

// errFatal is wrapped by the panic value that Fatal raises and guard recovers.
var errFatal = errors.New("failed")

func newHost(out io.Writer) *host { return &host{out: out} }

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

// Fatal aborts the function running under guard.
func (h *host) Fatal(args ...any) { h.fail(fmt.Sprint(args...)) }

// Fatalf is like Fatal with a format string.
func (h *host) Fatalf(format string, args ...any) { h.fail(fmt.Sprintf(format, args...)) }

// Skipf calls Fatalf, because a measurement must not be skipped.
func (h *host) Skipf(format string, args ...any) { h.Fatalf(format, args...) }

func (h *host) fail(text string) {
	h.failed = true
	panic(fmt.Errorf("%w: %s", errFatal, text)) //nolint:forbidigo // recovered by guard; Fatal must not return
}

// TempDir creates a temporary directory, which close removes.
func (h *host) TempDir() string {
	dir, err := os.MkdirTemp("", "holdfast-bench-")
	if err != nil {
		h.Fatal(err)
	}
	h.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// guard calls f and returns its error. If f calls Fatal, guard returns that failure as an error.
func (h *host) guard(f func() error) (err error) {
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
	return f()
}

// withHost calls f with a new host, which it closes afterward, and returns f's failure.
func withHost(out io.Writer, f func(h *host) error) error {
	h := newHost(out)
	defer h.close()
	return h.guard(func() error { return f(h) })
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

// startProfile starts writing a CPU profile of this process to path, unless path is empty.
func startProfile(path string) (stop func(), err error) {
	if path == "" {
		return func() {}, nil
	}
	file, err := os.Create(path) //nolint:gosec // the path comes from a flag
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return func() {
		pprof.StopCPUProfile()
		_ = file.Close()
	}, nil
}
