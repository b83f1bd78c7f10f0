//go:build !race

package primacy_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Model configurations, as patterns for go test -run.
const (
	commands     = "TestModelOfStandby/commands"
	restored     = "TestModelOfStandby/restore"
	coldBoot     = "TestModelOfStandby/cold_boot"
	replacement  = "TestModelOfStandby/empty_replacement"
	oneImporter  = "TestModelOfImport/one_importer"
	twoImporters = "TestModelOfImport/two_importers"
)

// guards lists conditions in the state machine that an invariant depends on.
var guards = []struct {
	name, file, source, replacement string
	model                           string
	want                            violation
}{
	{
		"an old claim is ignored", "holdfast.go",
		"if c.Epoch < s.Epoch {", "if false {", commands, writeMissing,
	},
	{
		"a higher epoch fences the primary", "holdfast.go",
		"s.Phase, s.Reason = Fenced, reasonPromoted", "", commands, twoWriters,
	},
	{
		"a promotion drains the peer", "holdfast.go",
		"return []Action{Drain}", "s.takeOver()", commands, writeMissing,
	},
	{
		"only an operator lifts an operator's fence", "holdfast.go",
		"case s.Reason == reasonOperator:", "case false:", commands, fenceLifted,
	},
	{
		"a forced promotion needs consent", "commands.go",
		"if forced && !e.AcceptLoss {", "if false {", commands, twoWriters,
	},
	{
		"following needs consent to erase writes", "commands.go",
		"if s.Phase != Fenced || s.Unreplicated {", "if s.Phase != Fenced {", commands, writeErased,
	},
	{
		"a deposed primary cannot be unfenced", "commands.go",
		"case paired && !s.HoldsEpoch:", "case false:", commands, twoWriters,
	},
	{
		"an abandoned promotion unfences the previous primary", "holdfast.go",
		"case s.HoldsEpoch:", "case s.HoldsEpoch && s.IsPrimary():", commands, noExit,
	},
	{
		"a restored cluster is fenced", "step.go",
		"s.leave(reasonRestored)", "", restored, writeMissing,
	},
	{
		"a restarted primary asks its peer", "step.go",
		"s.Resuming = s.Phase == Primary", "", coldBoot, resumedUnasked,
	},
	{
		"a delayed claim does not end the wait after a restart", "holdfast.go",
		"ours && e.Response", "ours", coldBoot, resumedUnasked,
	},
	{
		"a cluster that is created as a standby is fenced", "step.go",
		"s.leave(ReasonCreated)", "", replacement, writeMissing,
	},
	{
		"a cutover fences Redis before draining it", "redis.go",
		"FenceRedis, CheckEpoch, Drain}", "Drain}", oneImporter, twoWriters,
	},
	{
		"a cutover verifies the epoch behind the fence", "redis.go",
		"FenceRedis, CheckEpoch, Drain}", "FenceRedis, Drain}", twoImporters, twoWriters,
	},
	{
		"the cluster yields to a later epoch on Redis", "redis.go",
		"case o.Epoch > s.Epoch:", "case false:", "TestModelOfImport/cold_boot", resumedUnasked,
	},
	{
		"the cluster does not yield to a restarted Redis", "redis.go",
		"case o.Epoch > s.Epoch:", "case o.Epoch > s.Epoch, !o.Fenced && !s.Forced:", oneImporter, yieldedUnasked,
	},
	{
		"a rollback continues after Redis loses its fence", "redis.go",
		" && o.Epoch == s.Epoch: //", ": //", oneImporter, yieldedUnasked,
	},
	{
		"a rollback copies the data again after Redis restarts", "redis.go",
		"[]Action{Reverse, Detach,", "[]Action{Detach,", oneImporter, writeMissing,
	},
}

// The model check finds a counterexample if any one guard is removed. Each mutant is built with an
// overlay, so the source files are never modified.
func TestRemovingAGuardViolatesAnInvariant(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for _, g := range guards {
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			overlay := mutate(t, g.file, g.source, g.replacement)
			// Optimizing and vetting the mutant would take longer than running it.
			cmd := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-gcflags=-N -l", "-run", g.model, ".")
			cmd.Env = append(os.Environ(), "HOLDFAST_FULL=")
			output, _ := cmd.CombinedOutput()
			if want := violated + g.want.String(); !strings.Contains(string(output), want) {
				t.Errorf("want %q, got:\n%s", want, output)
			}
		})
	}
}

// mutate returns the path of an overlay that replaces the only occurrence of source in the file.
func mutate(t *testing.T, file, source, replacement string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if n := strings.Count(string(text), source); err != nil || n != 1 {
		t.Fatalf("%s contains %q %d times, want once (error: %v)", file, source, n, err)
	}
	write := func(name string, content []byte) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	mutant := write(file, []byte(strings.Replace(string(text), source, replacement, 1)))
	overlay, _ := json.Marshal(map[string]map[string]string{"Replace": {file: mutant}})
	return write("overlay.json", overlay)
}
