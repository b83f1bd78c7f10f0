package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/integration/sim/overlay"
	"github.com/holdfast/holdfast/integration/sim/report"
)

const (
	runnerPackage = "./integration/sim/runner"
	// runTimeout ends a run in which a goroutine spins and thus keeps simulated time from
	// advancing.
	runTimeout = 5 * time.Minute

	diskDir  = "/dev/shm" // holds the files of the simulated disks
	runBytes = 32 << 20   // the space there that is set aside for each run
)

// simulator runs seeds. It is safe for concurrent use.
type simulator struct {
	dir, runner string
	timeout     time.Duration // of one run, in real time
}

// newSimulator builds the runner. If patch is not empty, it is applied to the product.
func newSimulator(ctx context.Context, patch string) (*simulator, error) {
	dir, err := os.MkdirTemp("", "holdfast-sim-")
	if err != nil {
		return nil, err
	}
	s := &simulator{dir, filepath.Join(dir, "runner"), runTimeout}
	if err := overlay.Build(ctx, runnerPackage, patch, s.runner); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *simulator) close() { _ = os.RemoveAll(s.dir) }

// A trial is a seed without some of its steps.
type trial struct {
	seed uint64
	omit []int // indexes into report.Run.Steps
}

// kept returns the indexes of the steps that are not omitted.
func (t trial) kept(steps int) (list []int) {
	for i := range steps {
		if !slices.Contains(t.omit, i) {
			list = append(list, i)
		}
	}
	return list
}

func (t trial) omitList() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(slices.Sorted(slices.Values(t.omit))), "[]"), " ", ",")
}

func (t trial) command() string {
	if len(t.omit) == 0 {
		return fmt.Sprint("make sim SEED=", t.seed)
	}
	return fmt.Sprintf("make sim SEED=%d OMIT=%s", t.seed, t.omitList())
}

// plans returns the settings and steps of consecutive seeds, without running them.
func (s *simulator) plans(ctx context.Context, first, count uint64) ([]report.Run, error) {
	out, err := exec.CommandContext(ctx, s.runner, "--seed", fmt.Sprint(first), "--plans", fmt.Sprint(count)).Output()
	plans, d := make([]report.Run, count), json.NewDecoder(bytes.NewReader(out))
	for i := 0; i < len(plans) && err == nil; i++ {
		err = d.Decode(&plans[i])
	}
	return plans, err
}

var panicMessage = regexp.MustCompile(`(?m)^panic: `)

// run runs one trial, and writes its timeline to the named file unless the name is empty. If the
// process ends without a result for any reason other than a panic, the run is aborted.
func (s *simulator) run(ctx context.Context, t trial, timeline string) report.Run {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	// The path has a fixed length because it can appear in messages between nodes.
	dir := fmt.Sprintf("%s/holdfast-sim-%016x", diskDir, rand.Uint64())
	if err := os.Mkdir(dir, 0o700); err != nil {
		return report.Run{Seed: t.seed, Guarantee: report.Aborted, Violation: err.Error()}
	}
	defer os.RemoveAll(dir)
	args := []string{"--seed", strconv.FormatUint(t.seed, 10), "--dir", dir, "--timeline", timeline}
	if len(t.omit) > 0 {
		args = append(args, "--omit", t.omitList())
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, s.runner, args...)
	cmd.Env = []string{"GOMAXPROCS=1", "TZ=UTC", "TMPDIR=" + dir}
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the stacks
	err := cmd.Run()
	r := report.Run{Seed: t.seed}
	d := json.NewDecoder(&stdout)
	if err = cmp.Or(err, d.Decode(&r), d.Decode(&r)); err == nil { // the plan, then the result
		return r
	}
	r.Guarantee, r.Violation = report.Aborted, fmt.Sprintf("%v\n%.4000s", cmp.Or(ctx.Err(), err), &stderr)
	if panicMessage.Match(stderr.Bytes()) && ctx.Err() == nil && cmd.ProcessState.Exited() {
		r.Guarantee, r.Violation = report.Panicked, fmt.Sprintf("%.4000s", &stderr)
	}
	return r
}

func sequence(first, count uint64) []trial {
	trials := make([]trial, count)
	for i := range trials {
		trials[i].seed = first + uint64(i)
	}
	return trials
}

// parallelRuns returns the number of CPUs, or fewer if the runs would fill diskDir, which holds
// only 64 MiB in a container by default.
func parallelRuns() int {
	var st syscall.Statfs_t
	if syscall.Statfs(diskDir, &st) != nil {
		return 1 // the run reports the error
	}
	return max(1, min(runtime.GOMAXPROCS(0), int(st.Bavail*uint64(st.Bsize)/runBytes)))
}

// inParallel calls f for each job and yields the results in order, until ctx is canceled.
func inParallel[J, R any](ctx context.Context, jobs []J, f func(context.Context, J) R) iter.Seq[R] {
	return func(yield func(R) bool) {
		var workers sync.WaitGroup
		defer workers.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		queue, results := make(chan int, len(jobs)), make([]chan R, len(jobs))
		for i := range jobs {
			queue <- i
			results[i] = make(chan R, 1)
		}
		close(queue)
		for range parallelRuns() {
			workers.Go(func() {
				for i := range queue {
					results[i] <- f(ctx, jobs[i])
				}
			})
		}
		for _, result := range results {
			if r := <-result; ctx.Err() != nil || !yield(r) {
				return
			}
		}
	}
}

// search runs trials in parallel and yields the results in order, until ctx is canceled. If twice
// is set, it replays each trial with a timeline and reports a difference as a violation.
func (s *simulator) search(ctx context.Context, trials []trial, twice bool) iter.Seq[report.Run] {
	return inParallel(ctx, trials, func(ctx context.Context, t trial) report.Run {
		r := s.run(ctx, t, "")
		if !twice || r.Guarantee == report.Aborted {
			return r
		}
		again := s.run(ctx, t, os.DevNull)
		if again.Trace != r.Trace && again.Guarantee != report.Aborted {
			again.Guarantee, again.Violation = "determinism", fmt.Sprintf("the traces are %016x and %016x", r.Trace, again.Trace)
		}
		return again
	})
}

// shrink omits steps from a failed run for as long as it still violates the same guarantee.
func (s *simulator) shrink(ctx context.Context, failed *report.Run) trial {
	return shrink(failed.Seed, len(failed.Steps), func(candidates []trial) int {
		i := 0
		for r := range s.search(ctx, candidates, false) {
			if r.Guarantee == failed.Guarantee {
				return i
			}
			i++
		}
		return -1
	})
}

// shrink implements delta debugging (Zeller and Hildebrandt, 2002): it tries to omit ever smaller
// chunks of steps, starting at the end. firstFailing returns the index of the first candidate that
// still fails, or -1.
//
// Omitting a step also changes the timing of everything after it, so a failure that depends on a
// narrow race may keep steps that are not its cause.
func shrink(seed uint64, steps int, firstFailing func(candidates []trial) int) trial {
	best := trial{seed: seed}
	for size := (steps + 1) / 2; size > 0; {
		var candidates []trial
		kept := best.kept(steps)
		slices.Reverse(kept)
		for chunk := range slices.Chunk(kept, size) {
			candidates = append(candidates, trial{seed, slices.Concat(best.omit, chunk)})
		}
		if i := firstFailing(candidates); i >= 0 {
			best = candidates[i]
		} else {
			size /= 2
		}
	}
	return best
}
