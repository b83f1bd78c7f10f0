package testkit

import (
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"
)

// sandboxEnv names an environment variable that is not empty inside a sandbox.
const sandboxEnv = "HOLDFAST_TEST_SANDBOX"

// sandboxMargin is the time reserved for the parent process to report the sandboxed test's result.
const sandboxMargin = 5 * time.Second

// Sandbox reports whether the test is running in private network and mount namespaces, where it may
// use NewNetwork and Mount. If not, Sandbox reruns the test in a child process with such
// namespaces, reports the result and returns false, in which case the caller must return:
//
//	if !testkit.Sandbox(t) {
//		return
//	}
//
// The sandboxed processes die with this process, and the namespaces with them. If namespaces are
// unavailable, Sandbox skips the test, or fails it if HOLDFAST_FULL is set. It must be called from
// a top-level test, before the test starts anything. The child inherits the flags that the test
// package defines.
func Sandbox(t *testing.T) bool {
	t.Helper()
	if os.Getenv(sandboxEnv) != "" {
		EnterSandbox(t)
		return true
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	limit := "0"
	if end, ok := t.Deadline(); ok {
		limit = (time.Until(end) - sandboxMargin).String()
	}
	if err := CheckNamespaces(ctx); err != nil {
		const reason = "cannot create namespaces (a container needs CAP_SYS_ADMIN and CAP_NET_ADMIN): %v"
		if Full() {
			t.Fatalf(reason, err)
		}
		Unavailable(t, reason, err)
	}
	Need(t, "ip")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-test.run", "^" + t.Name() + "$", "-test.count", "1", "-test.v", "-test.timeout", limit}
	if testing.Short() {
		args = append(args, "-test.short")
	}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	cmd := SandboxCommand(ctx, self, args...)
	cmd.Env = append(cmd.Env, runDirEnv+"="+runDir(t))
	out, err := cmd.CombinedOutput()
	t.Logf("inside:\n%s", out)
	if err != nil {
		t.Errorf("sandboxed test failed: %v", err)
	}
	return false
}

// SandboxCommand returns a command that runs in the namespaces of a Sandbox and dies with this
// process. It is for programs other than tests, which must then call EnterSandbox.
func SandboxCommand(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := withNamespaces(exec.CommandContext(ctx, path, args...)) //nolint:gosec // set by the test
	cmd.Env = append(os.Environ(), sandboxEnv+"=1")
	return cmd
}

// EnterSandbox sets up the namespaces of a process that SandboxCommand started.
func EnterSandbox(tb testing.TB) {
	tb.Helper()
	needSandbox(tb)
	runTool(tb, "ip", "link", "set", "lo", "up")
}

// CheckNamespaces returns an error if this process cannot create the namespaces of a Sandbox.
func CheckNamespaces(ctx context.Context) error {
	if runtime.GOOS != "linux" {
		return errors.ErrUnsupported
	}
	return withNamespaces(exec.CommandContext(ctx, "true")).Run()
}

// needSandbox fails the test unless it is running in a Sandbox. This keeps callers from modifying
// the real machine.
func needSandbox(tb testing.TB) {
	tb.Helper()
	if os.Getenv(sandboxEnv) == "" {
		tb.Fatal("must be called inside a Sandbox")
	}
}

// runTool runs a system command and fails the test on error.
func runTool(tb testing.TB, args ...string) {
	tb.Helper()
	if err := run(args...); err != nil {
		tb.Fatal(err)
	}
}

func itoa[T ~int | ~int64](n T) string { return strconv.FormatInt(int64(n), 10) }
