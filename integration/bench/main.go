//go:build linux

// Command bench compares Holdfast with Redis and Valkey on the local machine.
//
// Each section of docs/performance.md has a subcommand that measures it and prints its tables:
// views (the default), throughput, latency, network, sessions, growth, memory, failover and
// partition. Several can be joined with commas, and "all" stands for all of them. With -save, the
// results replace those in docs/benchmarks even if checks have failed, and the documentation is
// regenerated:
//
//	HOLDFAST_FULL=1 go run ./integration/bench all -save
//
// The subcommand "shards" prints the figures for docs/guides/sharding.md, and saves nothing.
//
// HOLDFAST_FULL adds the servers that "make install-oracles" installs to the PATH.
//
// Flags select part of a section, or add an earlier build to the comparison:
//
//	go run ./integration/bench views -scenarios idle,pool,shared -binary old/holdfast
//	go run ./integration/bench throughput -commands SET -systems holdfast -before old/holdfast
//	go run ./integration/bench network -delays 2ms -connections 50 -systems holdfast
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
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
	measure  func(o options) (page.Results, error)
}

func sections() []section {
	return []section{
		{"views", 10 * time.Second, 0, measureViews},
		{"throughput", 10 * time.Second, 3, measureThroughput},
		{"latency", 10 * time.Second, 3, measureLatency},
		{"network", 10 * time.Second, 1, measureNetwork},
		{"sessions", 100 * time.Second, 0, measureSessions},
		{"growth", 0, 0, measureGrowth},
		{"memory", 0, 0, measureMemory},
		{"failover", 0, 3, measureFailover},
		{"partition", 10 * time.Second, 0, measurePartition},
		{"shards", 20 * time.Second, 0, nil}, // see measureShards
	}
}

// options holds the flags.
type options struct {
	binary, before   string   // Holdfast binaries
	args             []string // extra flags for the Holdfast nodes
	duration, warmup time.Duration
	rounds           int
	scale            float64
	save             bool
	only             map[string][]string // the values of each flag that selects measurements
	sessions         sessionOptions
	progress         io.Writer
}

// scaled returns a number of keys or bytes, adjusted by -scale.
func (o options) scaled(n int) int { return max(1, int(float64(n)*o.scale)) }

// selected reports whether the named flag lists the value or was not given.
func (o options) selected(flag string, value any) bool {
	return o.only[flag] == nil || slices.Contains(o.only[flag], fmt.Sprint(value))
}

func main() {
	if err := execute(os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func execute(args []string, out, progress io.Writer) error {
	if len(args) == 2 && args[0] == sandboxed {
		return runTask(args[1], out, progress)
	}
	if len(args) == 3 && args[0] == volumeServer {
		return serveVolume(args[1], args[2])
	}

	chosen, o, err := parse(args, progress)
	if err != nil {
		return err
	}
	return runSections(chosen, o, out)
}

// parse parses an optional comma-separated list of sections, followed by flags.
func parse(args []string, progress io.Writer) (chosen []section, o options, err error) {
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		args = append([]string{"views"}, args...)
	}
	for name := range strings.SplitSeq(args[0], ",") {
		matching := slices.DeleteFunc(sections(), func(s section) bool { return name != s.name && (name != "all" || s.measure == nil) })
		if chosen = append(chosen, matching...); len(matching) == 0 {
			return nil, o, fmt.Errorf("unknown subcommand %q; see \"go doc ./integration/bench\"", name)
		}
	}
	o.progress, o.only = progress, map[string][]string{}
	flags := o.flags()
	if err := flags.Parse(args[1:]); err != nil {
		return nil, o, err
	}
	if flags.NArg() > 0 || o.duration < 0 || o.rounds < 0 || o.scale <= 0 {
		return nil, o, errors.New("-duration, -rounds and -scale must be positive, and no arguments are allowed")
	}
	flags.Visit(func(f *flag.Flag) {
		harmless := slices.Contains([]string{"save", "binary", "duration", "rounds"}, f.Name)
		if o.save && !harmless {
			err = fmt.Errorf("-save cannot be combined with -%s", f.Name)
		}
	})
	return chosen, o, err
}

func (o *options) flags() *flag.FlagSet {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(o.progress)
	flags.StringVar(&o.binary, "binary", "", "Holdfast binary to measure (default: build the current code)")
	flags.StringVar(&o.before, "before", "", "earlier Holdfast binary to add to the throughput, latency and network sections")
	flags.Func("args", "space-separated extra flags for the Holdfast nodes", func(s string) error { o.args = strings.Fields(s); return nil })
	flags.DurationVar(&o.duration, "duration", 0, "duration of each measurement (default 10s, or 100s for sessions)")
	flags.DurationVar(&o.warmup, "warmup", 0, "warm-up time before each measurement (default: a fifth of -duration)")
	flags.IntVar(&o.rounds, "rounds", 0, "number of measurements per system (default 3, or 1 for network)")
	flags.Float64Var(&o.scale, "scale", 1, "scale factor for the dataset sizes; use less than 1 for a trial run")
	flags.BoolVar(&o.save, "save", false, "save the results in docs/benchmarks and regenerate the tables and charts")
	for name, valid := range map[string][]string{
		"systems": systemNames(), "commands": commandNames(), "pipelines": {"1", "16"}, "connections": {"1", "50"}, "delays": {"500µs", "2ms"},
		"scenarios": scenarioNames(),
	} {
		flags.Func(name, "comma-separated list of "+name+" to measure, from: "+strings.Join(valid, ", "), func(s string) error {
			o.only[name] = strings.Split(strings.ReplaceAll(s, "0us", "0µs"), ",")
			return testkit.Check(!slices.ContainsFunc(o.only[name], func(v string) bool { return !slices.Contains(valid, v) }), "unknown value")
		})
	}
	o.sessions.register(flags)
	return flags
}

// runSections measures each section and prints its tables. A section that fails does not stop the
// others.
func runSections(chosen []section, o options, out io.Writer) error {
	err := withHost(o.progress, func(h *host) {
		if o.binary == "" {
			o.binary = testkit.Binary(h)
		}
		for _, path := range []*string{&o.binary, &o.before} {
			if *path != "" {
				absolute, err := filepath.Abs(*path)
				h.must(err)
				*path = absolute
			}
		}
	})
	if err != nil {
		return err
	}
	var errs []error
	for _, s := range chosen {
		start := time.Now()
		if err := s.run(o, out); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", s.name, err))
			fmt.Fprintf(o.progress, "%s failed: %v\n", s.name, err)
		}
		fmt.Fprintf(o.progress, "%s took %v\n", s.name, time.Since(start).Round(time.Second))
	}
	return errors.Join(errs...)
}

func (s section) run(o options, out io.Writer) error {
	o.duration, o.rounds = cmp.Or(o.duration, s.duration), cmp.Or(o.rounds, s.rounds)
	o.warmup = cmp.Or(o.warmup, o.duration/5)
	if s.measure == nil {
		return measureShards(o, out)
	}

	run := page.Run{
		Date: time.Now().UTC().Format(time.DateOnly), Baseline: baseline().String(), Scale: o.scale,
		Machine: fmt.Sprintf("%s/%s with %d CPUs", runtime.GOOS, runtime.GOARCH, runtime.NumCPU()),
	}
	if s.duration > 0 {
		run.Seconds = o.duration.Seconds()
	}
	if s.rounds > 0 {
		run.Rounds = o.rounds
	}
	if err := run.CheckLength(s.name); err != nil && o.save {
		return fmt.Errorf("cannot save a trial run: %w", err)
	}

	results, err := s.measure(o)
	if err != nil {
		run.Aborted = err.Error()
	}
	results.Runs = map[string]page.Run{s.name: run}

	if err == nil {
		_, err = io.WriteString(out, results.Tables())
	}
	if o.save {
		err = errors.Join(err, page.Save(testkit.Root(), s.name, results))
	}
	return errors.Join(err, results.Failure())
}
