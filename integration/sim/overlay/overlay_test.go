package overlay

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Heap addresses depend on when the garbage collector runs, and thus on the machine's load.
func TestTimerOrderDoesNotDependOnAddresses(t *testing.T) {
	program := filepath.Join(t.TempDir(), "timers")
	err := Build(t.Context(), "./integration/sim/overlay/testdata/timers", "", program)
	if errors.Is(err, ErrUnsupported) && os.Getenv("CI") == "" {
		testkit.Unavailable(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOMAXPROCS", "1")
	winners := func(args ...string) string {
		lines, err := run(t.Context(), "", program, args...)
		if err != nil {
			t.Fatal(err)
		}
		return lines[0]
	}
	want := winners()
	if !strings.Contains(want, "ab") {
		t.Fatal("simultaneous timers do not fire in random order")
	}
	if winners("keep") != want {
		t.Error("the same seed fired the timers in a different order with a different heap layout")
	}
}
