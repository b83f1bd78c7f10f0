package testkit

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// Main runs the tests and then removes the binaries they built, unless other packages share them. A
// package that uses Binary or Sandbox must call Main from TestMain and exit with the result.
func Main(m *testing.M) int {
	execWithFilter()
	if os.Getenv(runDirEnv) == "" {
		defer func() { _ = os.RemoveAll(os.Getenv(runDirEnv)) }() //nolint:gosec // set by createRunDir
	}
	return m.Run()
}

// MainUnlessShort is like Main for a package that has no short tests.
func MainUnlessShort(m *testing.M) int {
	if flag.Parse(); testing.Short() {
		return 0
	}
	return Main(m)
}

// Binary returns the path of the holdfast binary, which is built once per test run for each set of
// build tags. If there are no tags, HOLDFAST_BIN can name a prebuilt binary.
func Binary(tb testing.TB, tags ...string) string {
	tb.Helper()
	if ready := os.Getenv("HOLDFAST_BIN"); ready != "" && len(tags) == 0 {
		return ready
	}
	key := strings.Join(tags, ",")
	return buildOnce(tb, key, "cmd/holdfast", key)
}

// Program builds the main package in dir, relative to the repository root, and returns the binary's
// path. The package is built once per test run.
func Program(tb testing.TB, dir string) string {
	tb.Helper()
	return buildOnce(tb, strings.ReplaceAll(dir, "/", "-"), dir, "")
}

// run executes a command and waits for it to exit.
func run(args ...string) error {
	cmd := exec.CommandContext(context.Background(), args[0], args[1:]...) //nolint:gosec // arguments come from tests
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// buildOnce returns the path of the named binary. It builds the binary unless a process of this
// test run has done so. Builds take turns, so that no package is compiled twice.
func buildOnce(tb testing.TB, name, dir, tags string) string {
	tb.Helper()
	path := filepath.Join(runDir(tb), "holdfast-"+strings.ReplaceAll(name, ",", "-"))
	if _, err := os.Stat(path); err == nil {
		return path
	}
	lock, err := os.Open(runDir(tb))
	if err == nil {
		defer lock.Close()
		err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		tb.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		build(tb, dir, tags, path)
	}
	return path
}

// build compiles the main package in dir with CGO_ENABLED=0, like a release build. The file appears
// at path only when it is complete.
func build(tb testing.TB, dir, tags, path string) {
	tb.Helper()
	cmd := exec.CommandContext(context.Background(), "go", "build", "-tags", tags, "-o", path+".new") //nolint:gosec // tags come from tests
	if testing.Testing() {
		// A profile would make the compiler rebuild every package. Benchmark programs do use it.
		cmd.Args = append(cmd.Args, "-pgo=off")
	}
	cmd.Dir = filepath.Join(Root(), dir)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off") // the module may be outside the workspace
	if out, err := cmd.CombinedOutput(); err != nil {
		tb.Fatalf("go build %s: %v\n%s", dir, err, out)
	}
	if err := os.Rename(path+".new", path); err != nil {
		tb.Fatal(err)
	}
}

// createRunDir creates the directory that runDirEnv names, unless the test runner has done so.
var createRunDir = sync.OnceValue(func() error {
	if os.Getenv(runDirEnv) != "" {
		return nil
	}
	dir, err := os.MkdirTemp("", "holdfast-test-")
	return errors.Join(err, os.Setenv(runDirEnv, dir))
})

// runDir returns the directory that the processes of this test run share.
func runDir(tb testing.TB) string {
	tb.Helper()
	if err := createRunDir(); err != nil {
		tb.Fatal(err)
	}
	return os.Getenv(runDirEnv)
}

// Root returns the root of the workspace that contains the working directory.
func Root() string {
	dir, err := os.Getwd()
	for err == nil {
		if _, missing := os.Stat(filepath.Join(dir, "go.work")); missing == nil || dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}
	return dir
}
