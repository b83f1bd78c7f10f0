//go:build linux

// Command bench compares Holdfast with Redis on this machine: redis-server as one
// master with two replicas at several degrees of durability, and Holdfast as
// three nodes, one after the other, under the same load from the same generator.
// It prints a table in Markdown with ratios, latencies and the processor time of
// all server processes; docs/performance.md says how to read it.
//
//	go run ./integration/bench -rounds 9
//
// It also compares the program with that of an earlier commit, in pairs of runs:
//
//	go run ./integration/bench -against HEAD~10 -rounds 20
//
// With the word leases first it compares reads in read-mode quorum with those in read-mode
// lease, for several times between the nodes:
//
//	go run ./integration/bench leases
//
// With the word memory first it compares what hashes, sets and sorted sets take in memory:
//
//	go run ./integration/bench memory
//	go run ./integration/bench memory -sessions 1000000
//
// With the word publish first it measures how many messages a second reach the subscribers of a
// channel:
//
//	go run ./integration/bench publish
//
// With the word scripts first it compares giving back locks by a script with removing their keys:
//
//	go run ./integration/bench scripts
//
// With the word sessions first it puts the load of a session store on three nodes of
// Holdfast, with faults in the middle, and reports whether anything acknowledged was lost:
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

// options are the command line's.
type options struct {
	duration time.Duration // of each measurement
	warmup   time.Duration // before each
	rounds   int           // how often all systems are measured in turn
	cells    []cell        // what is measured
	size     int           // of a value, bytes
	keys     int
	systems  []string
	host     string        // loopback address the load goes to
	args     []string      // more flags for the nodes of Holdfast
	master   []string      // more flags for the master of Redis
	delay    time.Duration // a round trip between the nodes of Holdfast takes as much longer
	against  string        // the commit to compare with, if any
	path     string        // of the executable of Holdfast, if it is not this program's
	profile  string

	subscribers int // of the channel that PUBLISH uses
}

func main() {
	if err := carryOut(os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// carryOut does what the command line says.
func carryOut(args []string, out io.Writer, progress *os.File) error {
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
	case len(args) > 0 && args[0] == "publish":
		opts, err := parsePublish(args[1:], progress)
		if err != nil {
			return err
		}
		return runPublish(opts, out, progress)
	case len(args) > 0 && args[0] == "scripts":
		opts, err := parseScripts(args[1:], progress)
		if err != nil {
			return err
		}
		return runScripts(opts, out, progress)
	case len(args) > 0 && args[0] == "memory":
		return runMemory(args[1:], out, progress)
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
	flags.DurationVar(&o.duration, "duration", 3*time.Second, "length of each measurement")
	flags.DurationVar(&o.warmup, "warmup", time.Second, "load before each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "how often every system is measured; the median is shown")
	connections := flags.Int("connections", 50, "client connections")
	flags.IntVar(&o.size, "size", 512, "bytes in a value")
	flags.IntVar(&o.keys, "keys", 100_000, "different keys")
	flags.StringVar(&o.host, "host", "127.0.0.1", "loopback address the load goes to; ::1 for IPv6")
	commands := flags.String("commands", "", "what to measure, comma separated; by default "+strings.Join(opNames(), ",")+", with -against SET,GET")
	pipelines := flags.String("pipelines", "1,16", "commands in flight per connection, comma separated")
	systems := flags.String("systems", strings.Join(systemNames(), ","), "what to measure, comma separated; also "+strings.Join(knownSystems()[len(systemNames()):], ", "))
	extra := flags.String("args", "", "more flags for the nodes of Holdfast, separated by blanks")
	flags.StringVar(&o.against, "against", "", "compare with Holdfast as it was at this commit, and with nothing else")
	flags.StringVar(&o.path, "binary", "", "executable of Holdfast to measure; by default it is built")
	flags.StringVar(&o.profile, "cpuprofile", "", "write a profile of the load generator itself to this file")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	var depths []int
	for p := range strings.SplitSeq(*pipelines, ",") {
		n, err := strconv.Atoi(p)
		if err != nil || n < 1 {
			return o, fmt.Errorf("-pipelines: %q is no positive number", p)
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
			return o, fmt.Errorf("-systems: no %q, only %s", name, strings.Join(knownSystems(), ", "))
		}
	}
	if o.against != "" {
		o.systems = []string{earlier, holdfast}
	}
	o.args = strings.Fields(*extra)
	if *connections < 1 || o.size < 1 || o.keys < 1 || o.rounds < 1 || o.duration <= 0 {
		return o, fmt.Errorf("-connections, -size, -keys, -rounds and -duration must be above 0")
	}
	return o, nil
}

// parseOps reads the names of commands. Every earlier release has SET and GET.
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
			return nil, fmt.Errorf("-commands: no %q, only %s", name, strings.Join(opNames(), ", "))
		}
	}
	return names, nil
}

// run measures all systems round by round and prints the table to out.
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

// measureRounds measures all systems in turn, round by round.
func measureRounds(opts options, progress io.Writer) ([]result, error) {
	var all []result
	order := slices.Clone(opts.systems)
	for round := range opts.rounds {
		for _, name := range order {
			results, err := insist(progress, fmt.Sprintf("%s, round %d", name, round+1), func() ([]result, error) {
				return measureSystem(name, opts, progress)
			})
			if err != nil {
				return nil, err
			}
			all = append(all, results...)
		}
		slices.Reverse(order) // none is always the first
	}
	return all, nil
}

// insist measures once more if that has failed: a busy machine can cost a cluster its master.
func insist(progress io.Writer, what string, measure func() ([]result, error)) ([]result, error) {
	results, err := measure()
	if err != nil {
		fmt.Fprintf(progress, "%s, once more: %v\n", what, err)
		results, err = measure()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return results, nil
}

// measureSystem starts a system, fills it, and measures every cell it takes part in.
func measureSystem(name string, opts options, progress io.Writer) ([]result, error) {
	host := newHost(progress)
	defer host.close()
	var results []result
	err := host.guard(func() error {
		sys := start(host, name, opts)
		if err := fill(sys, opts); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
		for range opts.subscribers {
			hear(host, sys.addr)
		}
		for _, c := range opts.cells {
			o, served := sys.op(c)
			if !served {
				continue
			}
			r, err := measure(sys, o, c, opts)
			if err != nil {
				return fmt.Errorf("%+v: %w", c, err)
			}
			fmt.Fprintf(progress, "%-24s %-7s connections %-3d pipeline %-3d %9.0f/s\n", name, c.op, c.connections, c.pipeline, r.perSecond)
			results = append(results, r)
		}
		return nil
	})
	return results, err
}
