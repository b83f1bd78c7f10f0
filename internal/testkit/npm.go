package testkit

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// InstallNode installs the dependencies of the Node.js project in dir, unless they are up to date.
func InstallNode(tb testing.TB, dir string) {
	tb.Helper()
	if upToDate(dir) {
		return
	}
	cmd := exec.CommandContext(tb.Context(), "npm", "ci", "--no-audit", "--no-fund")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		tb.Fatalf("npm ci in %s: %v\n%s", dir, err, out)
	}
}

// upToDate reports whether npm installed the dependencies after the lock file last changed.
func upToDate(dir string) bool {
	want, err := os.Stat(filepath.Join(dir, "package-lock.json"))
	if err != nil {
		return false
	}
	have, err := os.Stat(filepath.Join(dir, "node_modules", ".package-lock.json"))
	return err == nil && !have.ModTime().Before(want.ModTime())
}
