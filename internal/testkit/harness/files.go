package harness

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// RepoPath converts a path relative to the repository root into an absolute path.
func RepoPath(path string) string { return filepath.Join(testkit.Root(), path) }

// ReadRepoFile returns the contents of the file at path, which is relative to the repository root.
func ReadRepoFile(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(RepoPath(path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Between returns the part of text between the first occurrence of begin and the next occurrence of
// end. It fails the test if either is missing.
func Between(t testing.TB, text, begin, end string) string {
	t.Helper()
	_, rest, found := strings.Cut(text, begin)
	inside, _, terminated := strings.Cut(rest, end)
	if !found || !terminated {
		t.Fatalf("no text between %q and %q", begin, end)
	}
	return inside
}

// WriteExecutable writes an executable file, creating parent directories as needed.
func WriteExecutable(t testing.TB, path string, content []byte) {
	t.Helper()
	const mode = 0o700
	if err := os.MkdirAll(filepath.Dir(path), mode); err != nil {
		t.Fatal(err)
	}
	syscall.ForkLock.RLock() // a concurrent fork could keep the file open, making exec fail
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, content, mode); err != nil {
		t.Fatal(err)
	}
}

// InstalledBinary is the path of the binary in deploy/holdfast.service.
const InstalledBinary = "/usr/bin/holdfast"
