package sessions_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// The README's demo of session policies prints exactly what the README shows, and can be repeated.
func TestSessionPolicyDemo(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	testkit.Need(t, "make", "node", "npm")
	section := harness.Between(t, harness.ReadRepoFile(t, "README.md"), "\n## Log out everywhere\n", "\n## ")
	step := harness.TutorialStep.FindStringSubmatch(section)
	install, demo, _ := strings.Cut(step[1], "\n")
	// npm may need internet access, which the sandbox lacks.
	testkit.InstallNode(t, harness.RepoPath(strings.TrimPrefix(install, "npm ci --prefix ")))
	if !testkit.Sandbox(t) {
		return
	}
	run := harness.NewCheckout(t)
	defer run("make down")
	if out, err := run("ln -s '" + harness.RepoPath("integration") + "' .; make up"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for range 2 {
		if out, err := run("timeout 120 " + demo); err != nil || out != step[2] {
			t.Fatalf("error %v, output:\n%s\nwant:\n%s", err, out, step[2])
		}
	}
}
