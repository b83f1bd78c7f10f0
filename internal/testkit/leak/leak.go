// Package leak detects goroutines that outlive a test.
package leak

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// timeout is how long goroutines may take to exit. It is reached only if there is a leak.
const timeout = 20 * time.Second

// Main runs the tests and exits. It fails if the tests pass but leave a goroutine running, unless
// that goroutine's stack contains one of the ignored function names.
func Main(m *testing.M, ignored ...string) {
	before := stacks()
	code := m.Run()
	if code == 0 {
		if err := await(before, ignored); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// Check returns a function that fails the test unless all goroutines that were started since the
// call to Check exit. The test must not run in parallel with others.
func Check(tb testing.TB) func() {
	before := stacks()
	return func() {
		tb.Helper()
		if err := await(before, nil); err != nil {
			tb.Error(err)
		}
	}
}

// await waits until only the goroutines in before and the ignored ones remain.
func await(before map[string]string, ignored []string) error {
	ignored = append(ignored, "os/signal.loop") // never exits once started
	for deadline := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		var leaked []string
		for id, stack := range stacks() {
			if before[id] == "" && !slices.ContainsFunc(ignored, func(f string) bool { return strings.Contains(stack, f+"(") }) {
				leaked = append(leaked, stack)
			}
		}
		if len(leaked) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%d leaked goroutines:\n\n%s", len(leaked), strings.Join(leaked, "\n\n"))
		}
	}
}

// stacks returns the stack traces of all goroutines, keyed by goroutine ID.
func stacks() map[string]string {
	buf := make([]byte, 64<<10)
	n := runtime.Stack(buf, true)
	for ; n == len(buf); n = runtime.Stack(buf, true) {
		buf = make([]byte, 2*len(buf))
	}
	all := map[string]string{}
	for stack := range strings.SplitSeq(string(buf[:n]), "\n\n") {
		id, _, _ := strings.Cut(strings.TrimPrefix(stack, "goroutine "), " ")
		all[id] = stack
	}
	return all
}
