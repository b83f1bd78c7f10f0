package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/integration/sim/report"
)

// plansPerRun is how many plans are examined for each seed that a mutant may run.
const plansPerRun = 20

// catchMutants prints a verdict for each patch, and returns an error unless all of them are caught.
// The simulator original runs the code without a patch.
func (o *options) catchMutants(ctx context.Context, w io.Writer, original *simulator, patches []string) error {
	if len(patches) == 0 {
		return errors.New("--mutants requires at least one patch")
	}
	plans, err := original.plans(ctx, max(o.first, 1), o.seeds*plansPerRun)
	if err != nil {
		return err
	}
	type verdict struct {
		patch, text string
		err         error
	}
	missed := len(patches)
	for v := range inParallel(ctx, patches, func(ctx context.Context, patch string) verdict {
		text, err := o.catchMutant(ctx, original, patch, plans)
		return verdict{patch, text, err}
	}) {
		if v.err == nil {
			missed--
		} else {
			v.text = "NOT CAUGHT: " + v.err.Error()
		}
		fmt.Fprintf(w, "%-32s %s\n", strings.TrimSuffix(filepath.Base(v.patch), ".patch"), v.text)
	}
	if missed > 0 {
		return fmt.Errorf("%d of %d mutants were not caught", missed, len(patches))
	}
	return nil
}

func (o *options) catchMutant(ctx context.Context, original *simulator, patch string, plans []report.Run) (string, error) {
	text, err := os.ReadFile(patch)
	if err != nil {
		return "", err
	}
	trials, err := candidates(string(text), plans)
	if err != nil {
		return "", err
	}
	mutant, err := newSimulator(ctx, patch)
	if err != nil {
		return "", err
	}
	defer mutant.close()
	return catch(ctx, original, mutant, trials[:min(o.seeds, uint64(len(trials)))])
}

// candidates returns the seeds whose plans can expose a mutant. Each line of the patch that starts
// with "Needs: " holds a regular expression, which must match the settings or a step of the plan.
func candidates(patch string, plans []report.Run) (trials []trial, err error) {
	var needs []*regexp.Regexp
	for line := range strings.SplitSeq(patch, "\n") {
		if pattern, ok := strings.CutPrefix(line, "Needs: "); ok {
			need, err := regexp.Compile(pattern)
			if err != nil {
				return nil, err
			}
			needs = append(needs, need)
		}
	}
	for i := range plans {
		p := &plans[i]
		unmet := func(need *regexp.Regexp) bool {
			return !need.MatchString(p.World) && !slices.ContainsFunc(p.Steps, need.MatchString)
		}
		if !slices.ContainsFunc(needs, unmet) {
			trials = append(trials, trial{seed: p.Seed})
		}
	}
	if len(trials) == 0 {
		return nil, fmt.Errorf("none of %d plans matches %q", len(plans), needs)
	}
	return trials, nil
}

// catch runs the trials until one fails with the mutant. It describes the failure if that is a
// violation that replays and does not occur with the original. Otherwise it returns an error.
func catch(ctx context.Context, original, mutant *simulator, trials []trial) (string, error) {
	for i, t := range trials {
		r := mutant.run(ctx, t, "")
		switch r.Guarantee {
		case "":
			continue
		case report.Aborted, report.Panicked:
			return "", fmt.Errorf("seed %d %s", t.seed, outcome(&r))
		}
		if again := mutant.run(ctx, t, ""); again.Guarantee != r.Guarantee || again.Trace != r.Trace {
			return "", fmt.Errorf("seed %d does not replay: it %s, and then %s", t.seed, outcome(&r), outcome(&again))
		}
		if control := original.run(ctx, t, ""); control.Guarantee != "" {
			return "", fmt.Errorf("without the patch, seed %d %s", t.seed, outcome(&control))
		}
		return fmt.Sprintf("caught in run %d: seed %d %s", i+1, t.seed, outcome(&r)), nil
	}
	return "", fmt.Errorf("%d seeds passed", len(trials))
}

// outcome describes the result of a run in one line.
func outcome(r *report.Run) string {
	text, _, _ := strings.Cut(r.Violation, "\n")
	switch r.Guarantee {
	case "":
		return "passed"
	case report.Aborted:
		return "was aborted: " + text
	}
	return fmt.Sprintf("failed with %s: %.120s", r.Guarantee, text)
}
