package integration_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

var (
	// tutorialStep matches a block of shell commands and, if it follows, their sample output.
	tutorialStep = regexp.MustCompile("```sh\n([^`]+)```\n(?:\n *```text\n([^`]+)```)?")
	// variablePart matches what differs between runs: node numbers, ports and PIDs. It also matches
	// quotes, which redis-cli prints only to a terminal.
	variablePart = regexp.MustCompile(`\d+|"`)
)

// P1: the commands in the tutorial print what the tutorial shows, and the session survives the loss
// of the master.
func TestGettingStarted(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	run := newCheckout(t)
	steps := tutorialStep.FindAllStringSubmatch(harness.ReadRepoFile(t, "docs/getting-started.md"), -1)
	if len(steps) < 8 {
		t.Fatalf("found only %d steps in the tutorial", len(steps))
	}
	for _, step := range steps {
		commands, want := step[1], step[2]
		if strings.Contains(commands, "npm") {
			continue // integration/compat runs the example application
		}
		// Retry, because the test does not pause for an election as a reader does.
		testkit.Eventually(t, harness.Timeout, commands, func() error {
			out, err := run(commands)
			return testkit.Check(err == nil && containsLines(out, want), "error %v, output:\n%s\nwant:\n%s", err, out, want)
		})
	}
}

// The README's demo of session policies prints exactly what the README shows, and can be repeated.
func TestSessionPolicyDemo(t *testing.T) {
	t.Parallel()
	section := harness.Between(t, harness.ReadRepoFile(t, "README.md"), "\n## Log out everywhere\n", "\n## ")
	step := tutorialStep.FindStringSubmatch(section)
	install, demo, _ := strings.Cut(step[1], "\n")
	// npm may need internet access, which the sandbox lacks.
	testkit.InstallNode(t, harness.RepoPath(strings.TrimPrefix(install, "npm ci --prefix ")))
	if !testkit.Sandbox(t) {
		return
	}
	run := newCheckout(t)
	defer run("make down")
	// The demo does not retry, so a busy machine must not cause an election.
	up := "HOLDFAST_ELECTION_TIMEOUT=" + harness.StableTimeout.String() + " make up"
	if out, err := run("ln -s '" + harness.RepoPath("integration") + "' .; " + up); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for range 2 {
		if out, err := run("timeout 120 " + demo); err != nil || out != step[2] {
			t.Fatalf("error %v, output:\n%s\nwant:\n%s", err, out, step[2])
		}
	}
}

// newCheckout creates a directory in which "make up" works, and returns a function that runs shell
// commands there.
func newCheckout(t *testing.T) func(commands string) (string, error) {
	t.Helper()
	checkout := t.TempDir()
	for _, name := range []string{"Makefile", "deploy/local.sh"} {
		harness.WriteExecutable(t, filepath.Join(checkout, name), []byte(harness.ReadRepoFile(t, name)))
	}
	run := func(commands string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", commands)
		cmd.Dir = checkout
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GO=true"} // skip the build
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := run("install -D '" + testkit.Binary(t) + "' bin/holdfast"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return run
}

// containsLines reports whether every line of want occurs in out, ignoring the variable parts.
func containsLines(out, want string) bool {
	out = variablePart.ReplaceAllString(out, "")
	for line := range strings.Lines(variablePart.ReplaceAllString(want, "")) {
		if !strings.Contains(out, strings.TrimSpace(line)) {
			return false
		}
	}
	return true
}
