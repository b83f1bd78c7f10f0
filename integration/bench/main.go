//go:build linux

// Command bench compares Holdfast with Redis on the local machine, and with every other version of
// redis-server or valkey-server on the PATH.
//
// Each section of docs/performance.md has a subcommand that measures it and prints its tables:
// throughput, latency, memory, connections, streams, policies, failover, partition, expiry and
// churn. Several can be joined with commas, and "all" stands for all but churn. With -save, the
// results replace those in docs/benchmarks, and the documentation is regenerated:
//
//	go run ./integration/bench memory,expiry -binary bin/holdfast
//	go run ./integration/bench all -save
//
// Without a subcommand, bench runs the chosen commands against each of the chosen systems in turn,
// and prints a Markdown table of throughput, latency and server CPU time:
//
//	go run ./integration/bench -commands SET,PUBLISH -systems redis-everysec,holdfast -rounds 9
//
// The -against flag compares the current code with an earlier commit, using paired runs:
//
//	go run ./integration/bench -against HEAD~10 -rounds 20
//
// The leases subcommand compares read-mode quorum with read-mode lease at several inter-node
// latencies:
//
//	go run ./integration/bench leases
//
// The scripts subcommand compares two ways of releasing a lock, a Lua script and a plain DEL:
//
//	go run ./integration/bench scripts
//
// The sessions subcommand runs a session store workload against a three-node cluster, injects
// faults, and reports whether any acknowledged write was lost:
//
//	go run ./integration/bench sessions -duration 10m
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

type options struct {
	duration time.Duration // length of each measurement
	warmup   time.Duration // unmeasured load before each measurement
	rounds   int           // number of measurements per system
	cells    []cell        // workloads to measure
	size     int           // value size in bytes
	keys     int
	systems  []string
	host     string        // loopback address to send the load to
	args     []string      // extra flags for the Holdfast nodes
	master   []string      // extra flags for the Redis master
	delay    time.Duration // round-trip latency added between Holdfast nodes
	against  string        // baseline commit, if any
	path     string        // Holdfast binary; empty to build the current code
	profile  string

	subscribers int      // number of subscribers in the PUBLISH benchmark
	streams     []stream // streams to create and whose workloads to support
	// only limits some of the systems to the listed commands.
	only map[string][]string
}

func main() {
	if err := execute(os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// execute runs the subcommand selected by args.
func execute(args []string, out io.Writer, progress *os.File) error {
	switch {
	case len(args) > 0 && args[0] == "sessions":
		opts, err := parseSessions(args[1:], progress)
		if err != nil {
			return err
		}
		return runSessions(opts, out)
	case len(args) > 0 && args[0] == "leases":
		opts, err := parseLeases(args[1:], progress)
		if err != nil {
			return err
		}
		return runLeases(opts, out, progress)
	case len(args) > 0 && args[0] == "scripts":
		opts, err := parseScripts(args[1:], progress)
		if err != nil {
			return err
		}
		return runScripts(opts, out, progress)
	case len(args) == 2 && args[0] == sandboxed:
		return runTrial(args[1], out, progress)
	case len(args) > 0 && !strings.HasPrefix(args[0], "-"):
		chosen, opts, err := parseSections(args, progress)
		if err != nil {
			return err
		}
		return runSections(chosen, opts, out)
	}
	opts, err := parseOptions(args, progress)
	if err != nil {
		return err
	}
	return run(opts, out, progress)
}

func parseOptions(args []string, usage io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(usage)
	flags.DurationVar(&o.duration, "duration", 3*time.Second, "duration of each measurement")
	flags.DurationVar(&o.warmup, "warmup", time.Second, "duration of the warm-up before each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "number of measurements per system; the median is reported")
	connections := flags.Int("connections", 50, "number of client connections")
	flags.IntVar(&o.size, "size", 512, "value size in bytes")
	flags.IntVar(&o.keys, "keys", 100_000, "number of distinct keys")
	flags.IntVar(&o.subscribers, "subscribers", defaultSubscribers, "number of subscribers to the channel of PUBLISH")
	flags.StringVar(&o.host, "host", "127.0.0.1", "loopback address to send the load to; use ::1 for IPv6")
	commands := flags.String("commands", "", "comma-separated commands to measure (default "+strings.Join(opNames(), ",")+", or SET,GET with -against)")
	pipelines := flags.String("pipelines", "1,16", "comma-separated pipeline depths")
	systems := flags.String("systems", strings.Join(systemNames(), ","), "comma-separated systems to measure; also available: "+strings.Join(knownSystems()[len(systemNames()):], ", "))
	extra := flags.String("args", "", "space-separated extra flags for the Holdfast nodes")
	flags.StringVar(&o.against, "against", "", "compare with Holdfast built at this commit instead of with -systems")
	flags.StringVar(&o.path, "binary", "", "Holdfast binary to measure (default: build the current code)")
	flags.StringVar(&o.profile, "cpuprofile", "", "write a CPU profile of the load generator to this file")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	var depths []int
	for p := range strings.SplitSeq(*pipelines, ",") {
		n, err := strconv.Atoi(p)
		if err != nil || n < 1 {
			return o, fmt.Errorf("-pipelines: %q is not a positive integer", p)
		}
		depths = append(depths, n)
	}
	names, err := parseOps(*commands, o.against != "")
	if err != nil {
		return o, err
	}
	o.cells = cells(names, []int{*connections}, depths)
	o.systems = strings.Split(*systems, ",")
	for _, name := range o.systems {
		if !slices.Contains(knownSystems(), name) {
			return o, fmt.Errorf("-systems: unknown system %q (valid: %s)", name, strings.Join(knownSystems(), ", "))
		}
	}
	if o.against != "" {
		o.systems = []string{baseline, holdfast}
	}
	o.args = strings.Fields(*extra)
	if *connections < 1 || o.size < 1 || o.keys < 1 || o.rounds < 1 || o.duration <= 0 {
		return o, fmt.Errorf("-connections, -size, -keys, -rounds and -duration must be positive")
	}
	return o, nil
}

// parseOps parses the -commands flag. When comparing with an earlier commit, the default is SET and
// GET, which every release supports.
func parseOps(list string, earlier bool) ([]string, error) {
	switch {
	case list == "" && earlier:
		return []string{"SET", "GET"}, nil
	case list == "":
		return opNames(), nil
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(opNames(), name) {
			return nil, fmt.Errorf("-commands: unknown command %q (valid: %s)", name, strings.Join(opNames(), ", "))
		}
	}
	return names, nil
}

func run(opts options, out, progress io.Writer) error {
	stop, err := startProfile(opts.profile)
	if err != nil {
		return err
	}
	defer stop()
	measureAll := measureRounds
	if opts.against != "" {
		measureAll = measurePairs
	}
	all, err := measureAll(opts, progress)
	if err != nil {
		return err
	}
	if err := writeReport(out, opts, all); err != nil || opts.against == "" {
		return err
	}
	return writePairs(out, opts, all)
}

// measureRounds measures each system once per round.
func measureRounds(opts options, progress io.Writer) ([]result, error) {
	var all []result
	order := slices.Clone(opts.systems)
	for round := range opts.rounds {
		for _, name := range order {
			results, err := retryOnce(progress, fmt.Sprintf("%s, round %d", name, round+1), func() ([]result, error) {
				return measureSystem(name, opts, progress)
			})
			if err != nil {
				return nil, err
			}
			all = append(all, results...)
		}
		slices.Reverse(order) // alternate the order to avoid bias
	}
	return all, nil
}

// retryOnce calls measure and retries once on failure, because a cluster can lose its master on a
// busy machine.
func retryOnce(progress io.Writer, what string, measure func() ([]result, error)) ([]result, error) {
	results, err := measure()
	if err != nil {
		fmt.Fprintf(progress, "%s failed, retrying: %v\n", what, err)
		results, err = measure()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return results, nil
}

// measureSystem starts a system, populates it, and measures every cell that it supports.
func measureSystem(name string, opts options, progress io.Writer) ([]result, error) {
	if ops, limited := opts.only[name]; limited {
		opts.cells = slices.DeleteFunc(slices.Clone(opts.cells), func(c cell) bool { return !slices.Contains(ops, c.op) })
	}
	var results []result
	err := withHost(progress, func(host *host) error {
		sys := start(host, name, opts)
		if err := fill(sys, opts); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
		for _, c := range opts.cells {
			o, supported := sys.op(c)
			if !supported {
				continue
			}
			r, err := measureCell(sys, o, c, opts, progress)
			if err != nil {
				return fmt.Errorf("%+v: %w", c, err)
			}
			fmt.Fprintf(progress, "%-24s %-10s connections %-3d pipeline %-3d %9.0f/s\n", name, c.op, c.connections, c.pipeline, r.perSecond)
			results = append(results, r)
		}
		return nil
	})
	return results, err
}

// measureCell measures one cell, with subscribers if the command needs them. It records a problem
// in the result if the system has dropped its subscribers or its standby.
func measureCell(sys system, o op, c cell, opts options, progress io.Writer) (r result, err error) {
	err = withHost(progress, func(h *host) error {
		if c.op == publish {
			sys.check = subscribe(h, sys.addr, opts.subscribers)
		}
		if r, err = measure(sys, o, c, opts); err != nil || sys.check == nil {
			return err
		}
		if r.problem = sys.check(); r.problem != nil {
			h.Logf("warning: %s, %s: %v", sys.name, c.op, r.problem)
		}
		return nil
	})
	return r, err
}
