package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/holdfast/holdfast/integration/sim/report"
)

// summary accumulates the results of many seeds.
type summary struct {
	seeds     int
	simulated time.Duration
	counts    map[string]int
	failovers []time.Duration
	failed    []report.Run
}

func (s *summary) add(r *report.Run) {
	if s.seeds++; s.counts == nil {
		s.counts = map[string]int{}
	}
	s.simulated += r.Simulated
	for name, n := range r.Counts {
		s.counts[name] += n
	}
	s.failovers = append(s.failovers, r.Failovers...)
	if r.Guarantee != "" {
		s.failed = append(s.failed, *r)
	}
}

// failoverTime returns a percentile of the write outages. There must be at least one.
func (s *summary) failoverTime(percentile int) time.Duration {
	slices.Sort(s.failovers)
	return s.failovers[(len(s.failovers)-1)*percentile/100].Round(time.Millisecond)
}

// check returns an error if a seed failed, or if the failover times violate P8's percentiles, which
// no single run can check.
func (s *summary) check() error {
	const minSamples = 50
	switch {
	case len(s.failed) > 0:
		return fmt.Errorf("%d of %d seeds failed", len(s.failed), s.seeds)
	case len(s.failovers) >= minSamples && (s.failoverTime(50) > 700*time.Millisecond || s.failoverTime(95) > 1200*time.Millisecond):
		return fmt.Errorf("P8: failovers take %v at the median and %v at p95", s.failoverTime(50), s.failoverTime(95))
	}
	return nil
}

func (s *summary) print(w io.Writer) {
	for _, name := range slices.Sorted(maps.Keys(s.counts)) {
		fmt.Fprintf(w, "%9d  %s\n", s.counts[name], name)
	}
	if len(s.failovers) > 0 {
		fmt.Fprintf(w, "%d timed failovers: median %v, p95 %v, max %v\n", len(s.failovers), s.failoverTime(50), s.failoverTime(95), s.failoverTime(100))
	}
	fmt.Fprintf(w, "%d seeds, %d failed, %.1f simulated hours\n", s.seeds, len(s.failed), s.simulated.Hours())
}
