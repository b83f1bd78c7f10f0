//go:build linux

package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// section is a part of docs/performance.md that is measured and saved on its own.
type section struct {
	name     string
	duration time.Duration // default of -duration, if the section uses it
	rounds   int           // default of -rounds, if the section uses it
	measure  func(o sectionOptions) (page.Results, error)
}

// sections returns all sections. The last one takes too long to be part of "all".
func sections() []section {
	return []section{
		{"throughput", time.Second, 3, measureThroughput},
		{"latency", time.Second, 0, measureLatency},
		{"memory", 0, 0, measureMemory},
		{"connections", 10 * time.Second, 0, measureConnections},
		{"streams", time.Second, 3, measureStreams},
		{"policies", time.Second, 11, measurePolicies},
		{"failover", 0, 5, measureFailover},
		{"partition", 10 * time.Second, 0, measurePartition},
		{"expiry", 2 * time.Minute, 0, measureExpiry},
		{"churn", 30 * time.Minute, 0, measureChurn},
	}
}

// sectionOptions are the flags that all sections share.
type sectionOptions struct {
	path     string // Holdfast binary; empty to build the current code
	duration time.Duration
	rounds   int
	scale    float64
	save     bool
	progress io.Writer
}

// scaled returns a number of keys, connections or commands per second, adjusted by -scale.
func (o sectionOptions) scaled(n int) int { return max(1, int(float64(n)*o.scale)) }

// load returns the options of the load generator for the given cells.
func (o sectionOptions) load(cells []cell) options {
	return options{
		duration: o.duration, warmup: o.duration / 4, rounds: o.rounds, cells: cells, path: o.path,
		size: 512, keys: o.scaled(100_000), host: "127.0.0.1", subscribers: defaultSubscribers,
	}
}

// parseSections parses a comma-separated list of sections, followed by flags.
func parseSections(args []string, progress io.Writer) (chosen []section, o sectionOptions, err error) {
	all := sections()
	for name := range strings.SplitSeq(args[0], ",") {
		switch i := slices.IndexFunc(all, func(s section) bool { return s.name == name }); {
		case name == "all":
			chosen = append(chosen, all[:len(all)-1]...)
		case i < 0:
			return nil, o, fmt.Errorf("unknown subcommand %q; see \"go doc ./integration/bench\"", name)
		default:
			chosen = append(chosen, all[i])
		}
	}
	o.progress = progress
	flags := flag.NewFlagSet("bench "+args[0], flag.ContinueOnError)
	flags.SetOutput(progress)
	flags.StringVar(&o.path, "binary", "", "Holdfast binary to measure (default: build the current code)")
	flags.DurationVar(&o.duration, "duration", 0, "duration of each measurement (default: depends on the section)")
	flags.IntVar(&o.rounds, "rounds", 0, "number of measurements per system for throughput and streams (default 3), failover (5) and policies (11)")
	flags.Float64Var(&o.scale, "scale", 1, "factor for the numbers of keys and idle connections; below 1, the results are marked as provisional")
	flags.BoolVar(&o.save, "save", false, "save the results in docs/benchmarks and regenerate the tables and charts")
	if err := flags.Parse(args[1:]); err != nil {
		return nil, o, err
	}
	if flags.NArg() > 0 || o.duration < 0 || o.rounds < 0 || o.scale <= 0 {
		return nil, o, errors.New("-duration, -rounds and -scale must be positive, and no arguments are allowed")
	}
	return chosen, o, nil
}

// runSections measures each section and prints its tables. A section that fails does not stop the
// others, and its saved results stay as they are.
func runSections(chosen []section, o sectionOptions, out io.Writer) error {
	err := withHost(o.progress, func(h *host) (err error) {
		o.path, err = filepath.Abs(options{path: o.path}.binary(h))
		return err
	})
	if err != nil {
		return err
	}
	var errs []error
	for _, s := range chosen {
		start := testkit.Now()
		if err := s.run(o, out); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", s.name, err))
			fmt.Fprintf(o.progress, "%s failed: %v\n", s.name, err)
		}
		fmt.Fprintf(o.progress, "%s took %v\n", s.name, (testkit.Now() - start).Round(time.Second))
	}
	return errors.Join(errs...)
}

func (s section) run(o sectionOptions, out io.Writer) error {
	o.duration, o.rounds = cmp.Or(o.duration, s.duration), cmp.Or(o.rounds, s.rounds)
	results, err := s.measure(o)
	if err != nil {
		return err
	}
	run := page.Run{
		Date: time.Now().UTC().Format(time.DateOnly), Baseline: label(everysec), Scale: o.scale,
		Machine: fmt.Sprintf("%s/%s with %d CPUs", runtime.GOOS, runtime.GOARCH, runtime.NumCPU()),
	}
	if s.duration > 0 {
		run.Seconds = o.duration.Seconds()
	}
	if s.rounds > 0 {
		run.Rounds = o.rounds
	}
	results.Runs = map[string]page.Run{s.name: run}
	if _, err := io.WriteString(out, results.Tables()); err != nil || !o.save {
		return err
	}
	return page.Save(testkit.Root(), s.name, results)
}

// measureThroughput measures every command on Holdfast and on each installed server. It also
// measures the other durability settings of Redis for SET, and a standby's cost for SET and ZADD.
func measureThroughput(o sectionOptions) (r page.Results, err error) {
	opts := o.load(cells(opNames(), []int{poolSize}, []int{1, 16}))
	opts.systems = append(comparedNames(), always, wait, withStandby)
	opts.only = map[string][]string{always: {"SET"}, wait: {"SET"}, withStandby: {"SET", "ZADD"}}
	r.Throughput, err = throughputRows(opts, o.progress)
	return r, err
}

// throughputRows measures the cells of opts, and returns a row for each cell and system.
func throughputRows(opts options, progress io.Writer) (rows []page.Throughput, err error) {
	all, err := measureRounds(opts, progress)
	if err != nil {
		return nil, err
	}
	for _, c := range opts.cells {
		for _, name := range opts.systems {
			if row, ok := throughputRow(all, name, c); ok {
				rows = append(rows, row)
			}
		}
	}
	return rows, nil
}

// throughputRow summarizes the rounds of a system for cell c. It returns false if there are none.
func throughputRow(all []result, name string, c cell) (page.Throughput, bool) {
	m, ok := median(all, name, c)
	row := page.Throughput{
		System: label(name), Command: c.op, Pipeline: c.pipeline, PerSecond: int(m.perSecond),
		P99: m.p99.Microseconds(), MasterCPU: int(1000 * microsPerCommand * m.masterCPU),
	}
	for _, r := range rounds(all, name, c) {
		row.Rounds = append(row.Rounds, int(r.perSecond))
		if r.problem != nil {
			row.Problem = r.problem.Error()
		}
	}
	return row, ok
}
