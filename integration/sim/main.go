// Sim searches for defects by deterministic simulation. Each seed describes a cluster, workloads
// and a schedule of faults, and runs in a process of its own. See docs/testing.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/integration/sim/report"
)

type options struct {
	seed, first, seeds uint64
	omit               []int
	twice, keepGoing   bool
	patch, scenario    string
	mutants            bool
	out                string
}

func main() {
	var o options
	pflag.Uint64Var(&o.seed, "seed", 0, "replay this seed and write its timeline")
	pflag.IntSliceVar(&o.omit, "omit", nil, "with --seed, omit these workloads and faults")
	pflag.Uint64Var(&o.seeds, "seeds", 100, "number of seeds to run (with --mutants, at most this many for each)")
	pflag.Uint64Var(&o.first, "first", 0, "the first seed (default random, or 1 with --mutants)")
	pflag.StringVar(&o.scenario, "scenario", "", "skip the seeds of other scenarios")
	pflag.BoolVar(&o.twice, "twice", false, "run each seed twice and compare the traces")
	pflag.BoolVar(&o.keepGoing, "keep-going", false, "list all failing seeds instead of shrinking the first")
	pflag.StringVar(&o.patch, "patch", "", "apply this patch to the product first")
	pflag.BoolVar(&o.mutants, "mutants", false, "search for a failing seed with each of the patches given as arguments")
	pflag.StringVar(&o.out, "out", "bin/sim", "directory for timelines")
	pflag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := o.run(ctx, os.Stdout, pflag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

func (o *options) run(ctx context.Context, w io.Writer, patches []string) error {
	s, err := newSimulator(ctx, o.patch)
	if err != nil {
		return err
	}
	defer s.close()
	if o.mutants {
		return o.catchMutants(ctx, w, s, patches)
	}
	if o.seed != 0 {
		return o.replay(ctx, w, s, trial{o.seed, o.omit})
	}
	if o.first == 0 {
		o.first = 1 + rand.Uint64N(1e12)
	}
	trials, err := o.trials(ctx, s)
	if err != nil || len(trials) == 0 {
		return err
	}
	fmt.Fprintf(w, "running %d seeds from %d to %d\n", len(trials), trials[0].seed, trials[len(trials)-1].seed)
	var sum summary
	for r := range s.search(ctx, trials, o.twice) {
		sum.add(&r)
		if r.Guarantee == "" {
			continue
		}
		fmt.Fprintf(w, "seed %d failed: %s: %s\n", r.Seed, r.Guarantee, r.Violation)
		if !o.keepGoing {
			break
		}
	}
	if len(sum.failed) > 0 && sum.failed[0].Guarantee != report.Aborted && !o.keepGoing && ctx.Err() == nil {
		fmt.Fprintln(w, "shrinking")
		_ = o.replay(ctx, w, s, s.shrink(ctx, &sum.failed[0])) // reported below
	} else {
		sum.print(w)
	}
	return errors.Join(ctx.Err(), sum.check())
}

// trials returns the seeds to search.
func (o *options) trials(ctx context.Context, s *simulator) ([]trial, error) {
	if o.scenario == "" {
		return sequence(o.first, o.seeds), nil
	}
	plans, err := s.plans(ctx, o.first, (o.seeds+10)*plansPerRun)
	if err != nil {
		return nil, err
	}
	trials, err := candidates("Needs: ^"+o.scenario+" nodes:", plans)
	return trials[:min(o.seeds, uint64(len(trials)))], err
}

// replay runs one trial, and describes it and its outcome.
func (o *options) replay(ctx context.Context, w io.Writer, s *simulator, t trial) error {
	timeline := filepath.Join(o.out, fmt.Sprint(t.seed, ".log"))
	if err := os.MkdirAll(o.out, 0o750); err != nil {
		return err
	}
	r := s.run(ctx, t, timeline)
	fmt.Fprintf(w, "seed %d: %s\n", t.seed, r.World)
	for _, i := range t.kept(len(r.Steps)) {
		fmt.Fprintf(w, "%5d  %s\n", i, r.Steps[i])
	}
	command := t.command()
	if o.patch != "" {
		command += " PATCH=" + o.patch
	}
	fmt.Fprintf(w, "simulated %.0f s, trace %016x\ntimeline: %s\nreplay:   %s\n", r.Simulated.Seconds(), r.Trace, timeline, command)
	if r.Guarantee != "" {
		return fmt.Errorf("%s: %s", r.Guarantee, r.Violation)
	}
	return nil
}
