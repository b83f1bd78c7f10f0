package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/sim/report"
	"github.com/holdfast/holdfast/internal/testkit"
)

func patches(t *testing.T) []string {
	t.Helper()
	names, err := filepath.Glob("mutants/*.patch")
	if err != nil || len(names) == 0 {
		t.Fatalf("no patches found: %v", err)
	}
	return names
}

// "make mutants" is too slow for CI, so this test reports a change to the product that invalidates
// one of its patches.
func TestMutantsApply(t *testing.T) {
	for _, patch := range patches(t) {
		cmd := exec.CommandContext(t.Context(), "git", "apply", "--check", filepath.Join("integration/sim", patch))
		cmd.Dir = "../.." // Git silently skips files outside the current directory
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", patch, err, out)
		}
	}
}

// checkCandidates reports a mutant that needs a setting or a step that has been renamed.
func checkCandidates(t *testing.T, plans []report.Run) {
	t.Helper()
	for _, patch := range patches(t) {
		text, err := os.ReadFile(patch)
		if err == nil {
			_, err = candidates(string(text), plans)
		}
		if err != nil {
			t.Errorf("%s: %v", patch, err)
		}
	}
}

// fakeSimulator returns a simulator whose runner prints a plan and then executes a shell script, in
// which "again" succeeds on every run but the first.
func fakeSimulator(t *testing.T, script string, timeout time.Duration) *simulator {
	t.Helper()
	s := &simulator{runner: filepath.Join(t.TempDir(), "runner"), timeout: timeout}
	const prelude = "#!/bin/sh\nagain() { ! mkdir \"$0.ran\" 2>/dev/null; }\necho '{}'\n"
	if err := os.WriteFile(s.runner, []byte(prelude+script), 0o700); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyAViolationThatReplaysAndNeedsThePatchIsACatch(t *testing.T) {
	if _, err := os.Stat(diskDir); err != nil {
		testkit.Unavailable(t, "%v", err)
	}
	const (
		pass    = `echo '{"Trace": 1}'`
		violate = `echo '{"Guarantee": "P2", "Trace": 2}'`
		panics  = `echo 'panic: oops' >&2; exit 2`
		killed  = `kill -9 $$`
		spins   = `exec sleep 3600`
	)
	either := func(condition, yes, no string) string {
		return "if " + condition + "; then " + yes + "; else " + no + "; fi"
	}
	for _, tt := range []struct{ name, mutant, original, want string }{
		{"violation", violate, pass, "caught in run 1: seed 1 failed with P2"},
		{"violation in a later seed", either(`[ "$2" = 3 ]`, violate, pass), pass, "caught in run 3: seed 3"},
		{"simulated hang", `echo '{"Guarantee": "hang"}'`, pass, "caught in run 1: seed 1 failed with hang"},
		{"panic", panics, pass, "error: seed 1 failed with panic"},
		{"harmless patch", pass, pass, "error: 3 seeds passed"},
		{"timeout in real time", spins, pass, "error: seed 1 was aborted: context deadline exceeded"},
		{"killed", killed, pass, "error: seed 1 was aborted: signal: killed"},
		{"out of memory", `echo 'fatal error: out of memory' >&2; exit 2`, pass, "error: seed 1 was aborted"},
		{"no result", "", pass, "error: seed 1 was aborted"},
		{"simulator failure", `echo '{"Guarantee": "aborted"}'`, pass, "error: seed 1 was aborted"},
		{"replay passes", either("again", pass, violate), pass, "error: seed 1 does not replay"},
		{"replay is killed", either("again", killed, violate), pass, "error: seed 1 does not replay"},
		{"replay differs", either("again", `echo '{"Guarantee": "P2"}'`, violate), pass, "error: seed 1 does not replay"},
		{"replay panics", either("again", panics, violate), pass, "error: seed 1 does not replay"},
		{"original fails", violate, violate, "error: without the patch, seed 1 failed"},
		{"original is killed", violate, killed, "error: without the patch, seed 1 was aborted"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			timeout := runTimeout
			if tt.mutant == spins {
				timeout = 50 * time.Millisecond
			}
			got, err := catch(t.Context(), fakeSimulator(t, tt.original, runTimeout), fakeSimulator(t, tt.mutant, timeout), sequence(1, 3))
			if err != nil {
				got = "error: " + err.Error()
			}
			if !strings.HasPrefix(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestMutantThatCannotBeBuiltFailsTheRun(t *testing.T) {
	patch := filepath.Join(t.TempDir(), "broken.patch")
	if err := os.WriteFile(patch, []byte("not a diff\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	original := fakeSimulator(t, `yes '{}' | head -n "$4"`, runTimeout)
	err := (&options{seeds: 1}).catchMutants(t.Context(), &out, original, []string{patch})
	if err == nil || !strings.Contains(out.String(), "NOT CAUGHT") {
		t.Errorf("got error %v and output %q", err, out.String())
	}
}

func TestCandidatesMeetEveryNeed(t *testing.T) {
	plans := []report.Run{
		{Seed: 1, World: "nodes:1", Steps: []string{"crash"}},
		{Seed: 2, World: "nodes:3", Steps: []string{"pause"}},
		{Seed: 3, World: "nodes:5", Steps: []string{"pause", "crash"}},
	}
	for patch, want := range map[string][]trial{
		"A bug.\n+Needs: crash\n":           sequence(1, 3),
		"Needs: nodes:[35]\n":               sequence(2, 2),
		"Needs: nodes:[35]\nNeeds: crash\n": sequence(3, 1),
		"Needs: earthquake\n":               nil,
		"Needs: (\n":                        nil,
	} {
		if got, err := candidates(patch, plans); !reflect.DeepEqual(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%q: got %v and error %v, want %v", patch, got, err, want)
		}
	}
}
