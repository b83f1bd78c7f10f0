package testkit

import (
	"os"
	"path/filepath"
	"testing"
)

// CheckDocument fails the test unless the named file in docs/ equals want. If rewrite is set, it
// overwrites the file with want instead.
func CheckDocument(tb testing.TB, name, want string, rewrite bool) {
	tb.Helper()
	path := filepath.Join(Root(), "docs", name)
	if rewrite {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil { //nolint:gosec // not secret
			tb.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(path) //nolint:gosec // path comes from the test
	if err != nil {
		tb.Fatal(err)
	}
	if string(got) != want {
		tb.Errorf("docs/%s is stale: run make docs", name)
	}
}
