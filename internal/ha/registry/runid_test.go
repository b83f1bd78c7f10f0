package registry

import (
	"os"
	"path/filepath"
	"testing"
)

// The run ID is generated once and persisted. A corrupt one is not replaced.
func TestRunIDIsPersistent(t *testing.T) {
	dir := t.TempDir()
	first, err := RunID(dir)
	if err != nil || len(first) != 40 {
		t.Fatalf("got %q, %v", first, err)
	}
	if again, err := RunID(dir); err != nil || again != first {
		t.Errorf("got %q, %v; want %q", again, err, first)
	}
	if other, err := RunID(t.TempDir()); err != nil || other == first {
		t.Errorf("second directory: got run ID %q, %v; want a different one", other, err)
	}
	for _, text := range []string{"", "zz", first[:39], first + "00"} {
		if err := os.WriteFile(filepath.Join(dir, runIDFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := RunID(dir); err == nil {
			t.Errorf("%q was accepted as run ID %q", text, got)
		}
	}
	if _, err := RunID(filepath.Join(dir, "none")); err == nil {
		t.Error("RunID succeeded for a missing directory")
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 {
		t.Errorf("directory contains %v, %v; want one file", left, err)
	}
}
