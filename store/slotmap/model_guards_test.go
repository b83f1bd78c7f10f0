package slotmap

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Ways to disable a guard. $0 is the guard, and $off is true in the run that disables it.
const (
	never  = "(!$off && ($0))"
	always = "($off || $0)"
	skip   = "if !$off { $0 }"
)

// guards lists the conditions and statements that the protocol relies on. Each is the first match
// of code after the declaration in. TestStepRejects covers the checks of an event's arguments.
var guards = []struct{ in, code, mutation, scope string }{
	{"Offer) apply", "s.Migrating()", never, "two slots"},
	{"Offer) apply", "e.ID != s.Offers+1", never, "delayed requests"},
	{"Offer) apply", "!e.Slots.Minus(s.Held()).IsZero()", never, "three shards"},
	{"Abort) apply", "s.Out.ID == e.ID", always, "delayed requests"},
	{"State) abort", "!s.Out.Released", always, "there and back"},
	{"Open) apply", "err != nil", never, "three shards"},
	{"Open) apply", "e.Generation != s.Generation", never, "restore"},
	{"Open) apply", "s.Table.newerThan(e.Table).Overlaps(in.Slots())", never, "three shards"},
	{"Open) apply", "s.Out.ID != 0", never, "migrations"},
	{"Open) apply", "s.In.Source != e.Source", never, "migrations"},
	{"Open) apply", "s.In.ID > e.ID", never, "two slots"},
	{"Open) apply", "s.dropIncoming()", skip, "there and back"},
	{"State) dropIncoming", "s.discard(s.In.Slots())", skip, "there and back"},
	{"State) discard", "s.Garbage, s.Cursor = s.Garbage.Union(slots), 0", "c := s.Cursor; $0; if $off { s.Cursor = c }", "two slots"},
	{"Stage) apply", "e.Stream != s.In.Stream", never, "there and back"},
	{"Stage) apply", "e.Step != s.In.Steps", never, "delayed requests"},
	{"Stage) apply", "s.Garbage.Overlaps(s.In.Slots())", never, "there and back"},
	{"Release) apply", "s.Out.ID != e.ID", never, "three shards"},
	{"Adopt) apply", "err != nil", never, "there and back"},
	{"Adopt) apply", "s.Table = s.Table.Merge(", "if $off { s.In.Table = nil }; $0", "three shards"},
	{"func MergeOf", "e.Ended--", skip, "there and back"},
	{"Merge) apply", "s.Repairing", never, "restore"},
	{"Merge) apply", "s.discard(moved)", skip, "there and back"},
	{"Merge) apply", "s.In.Source == e.From.ID", always, "three shards"},
	{"Merge) apply", "s.In.ID <= e.Ended", always, "there and back"},
	{"Merge) apply", "s.dropIncoming()", skip, "there and back"},
	{"func NewSender", "Sender{", "$0released: $off && s.Out.Released, ", "there and back"},
	{"Sender) Next", "!x.released", never, "there and back"},
	{"Sender) Next", "backlog != Drained", never, "there and back"},
	{"Leave) apply", "s.Migrating()", never, "three shards"},
	{"Leave) apply", "!s.Held().IsZero()", never, "three shards"},
	{"Prepare) apply", "s.dropIncoming()", skip, "concurrent repairs"},
	{"Prepare) apply", "s.Suspended", never, "restore"},
	{"Repair) apply", "s.Generation != e.Generation", never, "concurrent repairs"},
	{"Repair) apply", "s.discard(s.Held().Minus(own))", skip, "restore"},
	{"func PlanRepair", "holder(shards, slot) == nil", never, "restore"},
	{"func PlanRepair", "migrated(h.Table.At(slot), latest.At(slot))", never, "one restore"},
}

// The model finds a violation whenever one guard is removed from the package's source code.
func TestRemovingAGuardViolatesAnInvariant(t *testing.T) {
	testkit.SkipIfShort(t)
	binary, violation := buildMutants(t), regexp.MustCompile(`violation: [^:\n]*`)
	for i, g := range guards {
		cmd := exec.CommandContext(t.Context(), binary, "-test.run", "^TestModel/^"+g.scope+"$")
		cmd.Env = []string{fmt.Sprint("GUARD=", i), "HOLDFAST_FULL=1", "TESTKIT_SEED=1"}
		if out, err := cmd.CombinedOutput(); violation.Match(out) {
			t.Logf("%s without %s: %s", g.in, g.code, violation.Find(out))
		} else {
			t.Errorf("%s without %s: no violation: %v\n%.500s", g.in, g.code, err, out)
		}
	}
}

// buildMutants builds the tests against a copy of the source in which $GUARD disables a guard.
func buildMutants(t *testing.T) (binary string) {
	t.Helper()
	dir, replace := t.TempDir(), map[string]string{}
	write := func(name, text string) {
		replace[name] = filepath.Join(dir, name)
		if err := os.WriteFile(replace[name], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("guard.go", `package slotmap; import "os"; var disabled = os.Getenv("GUARD")`)
	for _, name := range []string{"migration.go", "repair.go", "step.go"} {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		write(name, mutate(string(source)))
	}
	overlay, _ := json.Marshal(map[string]any{"Replace": replace}) // strings cannot fail
	write("overlay.json", string(overlay))
	binary = filepath.Join(dir, "mutants")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-pgo=off", "-overlay", replace["overlay.json"], "-o", binary)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return binary
}

// mutate skips a guard that it cannot find, which therefore causes no violation.
func mutate(source string) string {
	for i, g := range guards {
		if before, rest, ok := strings.Cut(source, g.in); ok {
			body, after, _ := strings.Cut(rest, "\n}\n")
			mutated := strings.NewReplacer("$0", g.code, "$off", fmt.Sprintf(`(disabled == "%d")`, i)).Replace(g.mutation)
			source = before + g.in + strings.Replace(body, g.code, mutated, 1) + "\n}\n" + after
		}
	}
	return source
}
