package main

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// "make mutants" is too slow for CI, so this test reports a change to the product that invalidates
// one of its patches.
func TestMutantsApply(t *testing.T) {
	patches, err := filepath.Glob("mutants/*.patch")
	if err != nil || len(patches) == 0 {
		t.Fatalf("no patches found: %v", err)
	}
	for _, patch := range patches {
		cmd := exec.CommandContext(t.Context(), "git", "apply", "--check", filepath.Join("integration/sim", patch))
		cmd.Dir = "../.." // Git silently skips files outside the current directory
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", patch, err, out)
		}
	}
}
