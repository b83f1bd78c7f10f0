//go:build linux

package main

import (
	"flag"
	"fmt"
	"io"
	"strings"
	"time"
)

// leaseDelays returns the inter-node round-trip times at which the read modes are compared.
func leaseDelays() []time.Duration {
	return []time.Duration{0, 500 * time.Microsecond, 2 * time.Millisecond}
}

func parseLeases(args []string, usage io.Writer) (options, error) {
	o := options{
		cells: cells([]string{"GET"}, []int{1, 8, 50}, []int{1, 16}), systems: []string{holdfast, leased},
		size: 512, keys: 10_000, host: "127.0.0.1", warmup: 300 * time.Millisecond,
	}
	flags := flag.NewFlagSet("bench leases", flag.ContinueOnError)
	flags.SetOutput(usage)
	flags.DurationVar(&o.duration, "duration", time.Second, "duration of each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "number of measurements per read mode; the median is reported")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.rounds < 1 || o.duration <= 0 {
		return o, fmt.Errorf("-rounds and -duration must be positive, and no arguments are allowed")
	}
	return o, nil
}

// runLeases compares read performance with read-mode set to "quorum" and to "lease".
func runLeases(opts options, out, progress io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Median of %d rounds of %v, with the range of the speedup; %d-byte values.\n\n", opts.rounds, opts.duration, opts.size)
	b.WriteString("| round trip | connections | pipeline | GET/s, quorum | GET/s, lease | speedup | range | p50 ms, quorum | p50 ms, lease |\n")
	b.WriteString("|---:|---:|---:|---:|---:|---:|---|---:|---:|\n")
	for _, opts.delay = range leaseDelays() {
		fmt.Fprintf(progress, "inter-node round trip: %v\n", opts.delay)
		all, err := measureRounds(opts, progress)
		if err != nil {
			return err
		}
		writeSpeedups(&b, opts, all)
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// writeSpeedups writes one table row per cell.
func writeSpeedups(b *strings.Builder, opts options, all []result) {
	roundTrip := "loopback"
	if opts.delay > 0 {
		roundTrip = opts.delay.String()
	}
	for _, c := range opts.cells {
		quorum, _ := median(all, holdfast, c)
		lease, _ := median(all, leased, c)
		speedup, low, high := medianInterval(ratios(rounds(all, leased, c), rounds(all, holdfast, c), func(r result) float64 { return r.perSecond }))
		fmt.Fprintf(b, "| %s | %d | %d | %.0f | %.0f | × %.2f | %.2f to %.2f | %s | %s |\n",
			roundTrip, c.connections, c.pipeline, quorum.perSecond, lease.perSecond, speedup, low, high, millis(quorum.p50), millis(lease.p50))
	}
}
