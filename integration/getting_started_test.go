package integration_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// variablePart matches what differs between runs: node numbers, ports and PIDs. It also matches
// quotes, which redis-cli prints only to a terminal.
var variablePart = regexp.MustCompile(`\d+|"`)

// P1: the commands in the tutorial print what the tutorial shows, and the session survives the loss
// of the master.
func TestGettingStarted(t *testing.T) {
	t.Parallel()
	testkit.Need(t, "make")
	if !testkit.Sandbox(t) {
		return
	}
	run := harness.NewCheckout(t)
	defer run("make down")
	steps := harness.TutorialStep.FindAllStringSubmatch(harness.ReadRepoFile(t, "docs/getting-started.md"), -1)
	if len(steps) < 8 {
		t.Fatalf("found only %d steps in the tutorial", len(steps))
	}
	for _, step := range steps {
		commands, want := step[1], step[2]
		if strings.Contains(commands, "npm") {
			continue // integration/compat runs the example application
		}
		// Poll, because the test does not pause for an election as a reader does.
		testkit.Eventually(t, harness.Timeout, commands, func() error {
			out, err := run(commands)
			return testkit.Check(err == nil && containsLines(out, want), "error %v, output:\n%s\nwant:\n%s", err, out, want)
		})
	}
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
