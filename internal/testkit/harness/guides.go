package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// TutorialStep matches a Markdown block of shell commands and, if it follows, their sample output.
var TutorialStep = regexp.MustCompile("```sh\n([^`]+)```\n(?:\n *```text\n([^`]+)```)?")

// NewCheckout creates a directory in which "make up" works, and returns a function that runs shell
// commands there. The nodes use the default ports, so the test must run in a Sandbox. Their
// election timeout is StableTimeout.
func NewCheckout(t *testing.T) (run func(commands string) (output string, err error)) {
	t.Helper()
	checkout := t.TempDir()
	for _, name := range []string{"Makefile", "deploy/local.sh"} {
		WriteExecutable(t, filepath.Join(checkout, name), []byte(ReadRepoFile(t, name)))
	}
	run = func(commands string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", commands)
		cmd.Dir = checkout
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "LD_LIBRARY_PATH=" + os.Getenv("LD_LIBRARY_PATH"),
			"HOLDFAST_ELECTION_TIMEOUT=" + StableTimeout.String(),
			"GO=true", // skip the build
		}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := run("install -D '" + testkit.Binary(t) + "' bin/holdfast"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return run
}

// PeerHosts returns the IP addresses in the peer list that text contains, in order.
func PeerHosts(text string) []string {
	var list []string
	for _, m := range regexp.MustCompile(`n\d=([\d.]+):`).FindAllStringSubmatch(text, -1) {
		list = append(list, m[1])
	}
	return list
}
