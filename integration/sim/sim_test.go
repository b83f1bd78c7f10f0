package main

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/sim/overlay"
	"github.com/holdfast/holdfast/integration/sim/report"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1 to P6, P8: fixed seeds pass, and some of them are run twice to check that they replay. The
// results do not depend on the machine or its load, so this test cannot fail by chance.
func TestFixedSeedsPassAndReplay(t *testing.T) {
	s, err := newSimulator(t.Context(), "")
	if errors.Is(err, overlay.ErrUnsupported) && os.Getenv("CI") == "" {
		testkit.Unavailable(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	plans, err := s.plans(t.Context(), 1, 200)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("mutants have candidates", func(t *testing.T) { checkCandidates(t, plans) })
	trials, twice := harness.Pick(coveringSeeds(plans, 6), sequence(1, 200)), harness.Pick(1, 50)
	var sum summary
	for r := range s.search(t.Context(), trials[:twice], true) {
		sum.add(&r)
	}
	for r := range s.search(t.Context(), trials[twice:], false) {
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

// coveringSeeds selects n seeds that cover as many scenarios and workloads as possible, and
// then as many settings and kinds of faults.
func coveringSeeds(plans []report.Run, n int) (trials []trial) {
	covered := map[string]bool{}
	gain := func(p report.Run) (features map[string]bool, score int) {
		features = map[string]bool{}
		for i, text := range append(strings.Fields(p.World), p.Steps...) {
			feature, _, _ := strings.Cut(text, " at ")
			if covered[feature] || features[feature] {
				continue
			}
			features[feature] = true
			if score++; i == 0 || strings.HasPrefix(feature, "workload ") { // the scenario comes first
				score += 9
			}
		}
		return features, score
	}
	for range n {
		best := slices.MaxFunc(plans, func(a, b report.Run) int {
			_, scoreA := gain(a)
			_, scoreB := gain(b)
			return scoreA - scoreB
		})
		features, _ := gain(best)
		maps.Copy(covered, features)
		trials = append(trials, trial{seed: best.Seed})
	}
	return trials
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
