//go:build linux

package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// roundsPerStart is the number of rounds after which both clusters are restarted. Performance
// varies from one start to the next, and older versions could lose their master during log
// compaction.
const roundsPerStart = 25

// measurePairs measures the current build against the baseline. Both clusters stay up and the load
// alternates between them, so background noise affects both equally.
func measurePairs(opts options, progress io.Writer) ([]result, error) {
	var all []result
	rounds := opts.rounds
	for _, c := range opts.cells {
		for left := rounds; left > 0; left -= roundsPerStart {
			opts.rounds = min(left, roundsPerStart)
			results, err := retryOnce(progress, fmt.Sprintf("%s at pipeline %d", c.op, c.pipeline), func() ([]result, error) {
				return measurePair(c, opts, progress)
			})
			if err != nil {
				return nil, err
			}
			all = append(all, results...)
		}
	}
	return all, nil
}

// measurePair starts both clusters and measures one workload.
func measurePair(c cell, opts options, progress io.Writer) (results []result, err error) {
	host := newHost(progress)
	defer host.close()
	err = host.guard(func() error {
		both := []system{start(host, baseline, opts), start(host, holdfast, opts)}
		for _, sys := range both {
			if err := fill(sys, opts); err != nil {
				return fmt.Errorf("fill: %w", err)
			}
		}
		results, err = measureInTurn(both, c, opts)
		return err
	})
	return results, err
}

// measureInTurn runs one workload against each system once per round.
func measureInTurn(systems []system, c cell, opts options) ([]result, error) {
	type loaded struct {
		system
		*load
	}
	var order []loaded
	for _, sys := range systems {
		o, supported := sys.op(c)
		if !supported {
			return nil, fmt.Errorf("%s does not support %s", sys.name, c.op)
		}
		l, err := sys.load(o, c, opts)
		if err != nil {
			return nil, err
		}
		defer l.close()
		order = append(order, loaded{sys, l})
	}
	var all []result
	for range opts.rounds {
		for _, l := range order {
			r, err := l.sample(l.system, c, opts)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", l.name, err)
			}
			all = append(all, r)
		}
		slices.Reverse(order) // alternate the order to avoid bias
	}
	return all, nil
}

// writePairs prints, for each workload, the current build's CPU time and throughput as ratios to
// the baseline. Each ratio is the median over all paired runs and is shown with its 95% confidence
// interval.
func writePairs(out io.Writer, opts options, all []result) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\nCurrent build compared with %s, %d paired runs:\n\n", opts.against, opts.rounds)
	b.WriteString("| command | pipeline | CPU per command | 95% interval | commands/s | 95% interval |\n|---|---:|---:|---|---:|---|\n")
	for _, c := range opts.cells {
		now, before := rounds(all, holdfast, c), rounds(all, baseline, c)
		fmt.Fprintf(&b, "| %s | %d", c.op, c.pipeline)
		for _, metric := range []func(result) float64{
			func(r result) float64 { return r.cpu },
			func(r result) float64 { return r.perSecond },
		} {
			mid, low, high := medianInterval(ratios(now, before, metric))
			fmt.Fprintf(&b, " | × %.3f | %.3f to %.3f", mid, low, high)
		}
		b.WriteString(" |\n")
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// ratios returns the ratio of metric for each pair of results.
func ratios(now, before []result, metric func(result) float64) []float64 {
	list := make([]float64, len(now))
	for i := range now {
		list[i] = metric(now[i]) / metric(before[i])
	}
	return list
}

// medianInterval returns the median of values, which must not be empty, and its 95% confidence
// interval. The bounds are order statistics: the number of values below the true median is
// binomially distributed, whatever the distribution of the values. With fewer than six values, 95%
// confidence is unattainable, so the interval is their full range.
func medianInterval(values []float64) (mid, low, high float64) {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	rank, below, exactly := 0, 0.0, math.Pow(0.5, float64(n)) // P(fewer than rank), P(exactly rank)
	for below+exactly <= 0.025 {
		below += exactly
		exactly *= float64(n-rank) / float64(rank+1)
		rank++
	}
	rank = max(rank, 1)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2, sorted[rank-1], sorted[n-rank]
}
