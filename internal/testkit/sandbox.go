package testkit

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"testing"
	"time"
)

// Environment of a test process inside a sandbox.
const (
	sandboxMark  = "HOLDFAST_TEST_SANDBOX" // set to any value
	sandboxBuilt = "HOLDFAST_TEST_BUILT"   // the directory of existing binaries
)

// sandboxSpare is the time that the outer process keeps for reporting the result of the inner one.
const sandboxSpare = 5 * time.Second

// Sandbox reports whether the test runs in a process with its own network and mounts, where it may
// use NewNetwork and Mount. If not, Sandbox runs the test again in such a process, reports the
// result, and returns false: then the caller must return.
//
//	if !testkit.Sandbox(t) {
//		return
//	}
//
// The sandbox ends with the processes inside, and those end with this process. If the machine
// allows no namespaces, Sandbox skips the test, or fails it if HOLDFAST_FULL is set. Call it first,
// and not in a subtest.
func Sandbox(t *testing.T) bool {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux namespaces")
	}
	if os.Getenv(sandboxMark) != "" {
		tool(t, "ip", "link", "set", "lo", "up")
		return true
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	limit := "0"
	if end, ok := t.Deadline(); ok {
		limit = (time.Until(end) - sandboxSpare).String()
	}
	if err := namespaces(exec.CommandContext(ctx, "true")).Run(); err != nil {
		t.Logf("cannot create namespaces (a container needs CAP_SYS_ADMIN and CAP_NET_ADMIN): %v", err)
		if os.Getenv("HOLDFAST_FULL") != "" {
			t.FailNow()
		}
		t.SkipNow()
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	//nolint:gosec // this very program
	cmd := namespaces(exec.CommandContext(ctx, self, "-test.run", "^"+t.Name()+"$", "-test.count", "1", "-test.v", "-test.timeout", limit))
	cmd.Env = append(os.Environ(), sandboxMark+"=1", sandboxBuilt+"="+builtDir(t), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	out, err := cmd.CombinedOutput()
	t.Logf("inside:\n%s", out)
	if err != nil {
		t.Errorf("the test inside its sandbox: %v", err)
	}
	return false
}

// needSandbox fails a test that would change the real machine.
func needSandbox(tb testing.TB) {
	tb.Helper()
	if os.Getenv(sandboxMark) == "" {
		tb.Fatal("only inside a Sandbox")
	}
}

// tool runs a system program and fails the test if the program fails.
func tool(tb testing.TB, args ...string) {
	tb.Helper()
	if err := run("", args...); err != nil {
		if errors.Is(err, exec.ErrNotFound) {
			tb.Fatalf("%v; deploy/test-deps.sh installs it", err)
		}
		tb.Fatal(err)
	}
}

// number is n in decimal.
func number[T ~int | ~int64](n T) string { return strconv.FormatInt(int64(n), 10) }
