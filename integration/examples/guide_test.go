// Package examples_test uses the public Go API with a real client library, as the guides do.
package examples_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

func TestGuideShowsTheFailoverTest(t *testing.T) {
	test, err := os.ReadFile("failover_test.go")
	guide, guideErr := os.ReadFile("../../docs/guides/test.md")
	if err := errors.Join(err, guideErr); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(guide), "```go\n"+string(test)+"```") {
		t.Error("docs/guides/test.md does not contain failover_test.go verbatim")
	}
	if lines := strings.Count(string(test), "\n"); lines >= 30 {
		t.Errorf("failover_test.go has %d lines, want fewer than 30", lines)
	}
}

// guideProgram is a test file with placeholders for the first examples of two guides.
const guideProgram = `package examples_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/holdfast/holdfast"
	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/redis/go-redis/v9"
)

func embed(ctx context.Context) error {
	EMBED
	return client.Set(ctx, "session:1", "ada", 0).Err()
}

func TestGuides(t *testing.T) {
	if err := embed(t.Context()); err != nil {
		t.Fatal(err)
	}
	START
	if err := client.Get(t.Context(), "session:1").Err(); err != redis.Nil {
		t.Fatal(err)
	}
}
`

// The Go guides work in a new module that has only a clone of Holdfast.
func TestGuidesWorkFromAClone(t *testing.T) {
	testkit.SkipIfShort(t) // go mod tidy downloads dependencies
	t.Parallel()
	example := func(guide string) string {
		return harness.Between(t, harness.ReadRepoFile(t, "docs/guides/"+guide), "```go\n", "```")
	}
	program := strings.NewReplacer(
		"EMBED", strings.Replace(example("embed.md"), "/var/lib/app/", "", 1),
		"START", example("test.md"),
	).Replace(guideProgram)

	app := t.TempDir()
	if err := os.WriteFile(filepath.Join(app, "guides_test.go"), []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}

	script := []string{"go mod init example.com/app", "cp ../holdfast/integration/examples/failover_test.go ."}
	section := harness.Between(t, harness.ReadRepoFile(t, "docs/guides/install.md"), "## Go packages", "\n## ")
	for _, block := range strings.Split(section, "```sh\n")[1:] {
		commands, _, _ := strings.Cut(block, "```")
		script = append(script, commands)
	}
	script = append(script, "go test -vet=off .")

	text := strings.ReplaceAll(strings.Join(script, "\n"), "../holdfast", `"$1"`)
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", text, "bash", testkit.Root())
	cmd.Dir = app
	// The last two variables make any attempt to download Holdfast fail.
	cmd.Env = append(cmd.Environ(), "GOWORK=off", "GONOPROXY=github.com/holdfast", "GOVCS=github.com/holdfast:off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
