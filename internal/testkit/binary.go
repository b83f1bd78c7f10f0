package testkit

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// built caches the binaries built by this test process.
var built struct {
	sync.Mutex
	dir      string                 // removed by Main
	programs map[string]*lazyBinary // keyed by build tags, directory or commit
}

// building serializes builds, because concurrent builds would compile the same packages twice.
var building sync.Mutex

// lazyBinary is a binary that is built on first use. Other tests that need it wait for the build.
type lazyBinary struct {
	sync.Mutex
	path string // empty until built
}

// Main runs the tests and then removes the binaries they built. A package that uses Binary must
// call Main from TestMain and exit with the result.
func Main(m *testing.M) int {
	execWithFilter()
	code := m.Run()
	built.Lock()
	defer built.Unlock()
	if built.dir != "" && os.Getenv(sandboxBinDirEnv) == "" {
		_ = os.RemoveAll(built.dir)
	}
	return code
}

// Binary returns the path of the holdfast binary. Each test process builds it once for each set of
// build tags. If there are no tags, HOLDFAST_BIN can name a prebuilt binary.
func Binary(tb testing.TB, tags ...string) string {
	tb.Helper()
	if ready := os.Getenv("HOLDFAST_BIN"); ready != "" && len(tags) == 0 {
		return ready
	}
	key := strings.Join(tags, ",")
	return buildOnce(tb, key, func() source { return source{Root(), "cmd/holdfast", key} })
}

// Program builds the main package in dir, relative to the repository root, and returns the binary's
// path. The package is built once per test process.
func Program(tb testing.TB, dir string) string {
	tb.Helper()
	return buildOnce(tb, strings.ReplaceAll(dir, "/", "-"), func() source { return source{Root(), dir, ""} })
}

// BinaryAt returns the path of a holdfast binary built from the given commit. The binary is built
// once per test process. BinaryAt skips the test if the commit is missing, as in a shallow clone.
func BinaryAt(tb testing.TB, commit string) string {
	tb.Helper()
	return buildOnce(tb, commit, func() source {
		if err := run(Root(), "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
			tb.Skipf("cannot build earlier release: commit %s not found: %v", commit, err)
		}
		tree := filepath.Join(tb.TempDir(), "tree")
		archive := tree + ".tar"
		for _, args := range [][]string{
			{"mkdir", tree},
			{"git", "archive", "-o", archive, commit},
			{"tar", "-xf", archive, "-C", tree},
		} {
			if err := run(Root(), args...); err != nil {
				tb.Fatal(err)
			}
		}
		return source{tree, "cmd/holdfast", ""}
	})
}

// buildOnce returns the path of the named binary, building it on the first call.
func buildOnce(tb testing.TB, name string, from func() source) string {
	tb.Helper()
	built.Lock()
	if built.programs == nil {
		built.programs = map[string]*lazyBinary{}
	}
	p := built.programs[name]
	if p == nil {
		p = &lazyBinary{}
		built.programs[name] = p
	}
	built.Unlock()

	p.Lock()
	defer p.Unlock()
	if p.path == "" {
		p.path = build(tb, from(), name)
	}
	return p.path
}

// run executes a command in dir and waits for it to exit.
func run(dir string, args ...string) error {
	cmd := exec.CommandContext(context.Background(), args[0], args[1:]...) //nolint:gosec // arguments come from tests
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// source identifies a main package by its directory relative to root, along with its build tags.
type source struct{ root, dir, tags string }

// build compiles s with CGO_ENABLED=0, like a release build. It reuses the binary if another
// sandbox of the same test process has already built it.
func build(tb testing.TB, s source, name string) string {
	tb.Helper()
	path := filepath.Join(builtDir(tb), "holdfast-"+strings.ReplaceAll(name, ",", "-"))
	if _, err := os.Stat(path); err == nil {
		return path
	}
	building.Lock()
	defer building.Unlock()
	unfinished := fmt.Sprintf("%s.%d", path, os.Getpid())
	pgo := "-pgo=auto"
	if s.tags != "" { // never released, so not worth compiling with the profile
		pgo = "-pgo=off"
	}
	cmd := exec.CommandContext(context.Background(), "go", "build", pgo, "-tags", s.tags, "-o", unfinished, ".") //nolint:gosec // tags come from tests
	cmd.Dir = filepath.Join(s.root, s.dir)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off") // the module may be outside the workspace
	if out, err := cmd.CombinedOutput(); err != nil {
		tb.Fatalf("go build %s: %v\n%s", s.dir, err, out)
	}
	if err := os.Rename(unfinished, path); err != nil {
		tb.Fatal(err)
	}
	return path
}

// builtDir returns the output directory for binaries, creating it if necessary.
func builtDir(tb testing.TB) string {
	tb.Helper()
	built.Lock()
	defer built.Unlock()
	if built.dir == "" {
		built.dir = os.Getenv(sandboxBinDirEnv)
	}
	if built.dir == "" {
		dir, err := os.MkdirTemp("", "holdfast-bin-") //nolint:usetesting // must outlive the first test
		if err != nil {
			tb.Fatal(err)
		}
		built.dir = dir
	}
	return built.dir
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
