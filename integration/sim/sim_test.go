package main

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/sim/overlay"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1 to P6, P8: fixed seeds pass, and some of them are run twice to check that they replay. The
// results do not depend on the machine or its load, so this test cannot fail by chance.
func TestFixedSeedsPassAndReplay(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes")
	}
	s, err := newSimulator(t.Context(), "")
	if errors.Is(err, overlay.ErrUnsupported) && os.Getenv("CI") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	twice, once := harness.Pick[uint64](8, 50), harness.Pick[uint64](56, 150)
	var sum summary
	for r := range s.search(t.Context(), sequence(1, twice), true) {
		sum.add(&r)
	}
	for r := range s.search(t.Context(), sequence(1+twice, once), false) {
		sum.add(&r)
	}
	var text strings.Builder
	sum.print(&text)
	t.Log("\n" + text.String())
	for _, r := range sum.failed {
		t.Errorf("%s\n%s: %s", trial{seed: r.Seed}.command(), r.Guarantee, r.Violation)
	}
	if err := sum.check(); err != nil {
		t.Error(err)
	}
}

func TestShrinkKeepsOnlyTheStepsThatCauseTheFailure(t *testing.T) {
	const steps = 37
	for _, causes := range [][]int{nil, {0}, {36}, {3, 17, 18, 30}} {
		got := shrink(1, steps, func(candidates []trial) int {
			return slices.IndexFunc(candidates, func(c trial) bool {
				return !slices.ContainsFunc(causes, func(i int) bool { return slices.Contains(c.omit, i) })
			})
		})
		if kept := got.kept(steps); !slices.Equal(kept, causes) {
			t.Errorf("kept steps %v, want %v", kept, causes)
		}
	}
}
