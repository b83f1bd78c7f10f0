//go:build linux

package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// oneStart is how many rounds are measured before both programs start anew: one start may be luckier than
// another, and earlier programs could lose their master when the log was cut.
const oneStart = 25

// measurePairs measures this program and the earlier one. Both run all the time, and the load goes to
// one and the other in turn, so what else happens on the machine meets both.
func measurePairs(opts options, progress io.Writer) ([]result, error) {
	var all []result
	rounds := opts.rounds
	for _, c := range opts.cells {
		for left := rounds; left > 0; left -= oneStart {
			opts.rounds = min(left, oneStart)
			results, err := insist(progress, fmt.Sprintf("%s at pipeline %d", c.op, c.pipeline), func() ([]result, error) {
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

// measurePair starts both programs and measures one kind of load.
func measurePair(c cell, opts options, progress io.Writer) (results []result, err error) {
	host := newHost(progress)
	defer host.close()
	err = host.guard(func() error {
		both := []system{start(host, earlier, opts), start(host, holdfast, opts)}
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

// measureInTurn puts one kind of load on each of the systems, as often as there are rounds.
func measureInTurn(systems []system, c cell, opts options) ([]result, error) {
	type loaded struct {
		system
		*load
	}
	var order []loaded
	for _, sys := range systems {
		o, served := sys.op(c)
		if !served {
			return nil, fmt.Errorf("%s does not serve %s", sys.name, c.op)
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
		slices.Reverse(order) // none is always the first
	}
	return all, nil
}

// writePairs compares this program with the earlier commit. For each kind of load it prints the
// ratios of processor time and of throughput. A ratio is the median over all rounds, in which both
// programs serve one after the other, with its 95 % confidence interval.
func writePairs(out io.Writer, opts options, all []result) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\nThis program compared with that of %s, %d pairs of runs in turn:\n\n", opts.against, opts.rounds)
	b.WriteString("| command | pipeline | CPU per command | 95 % interval | commands/s | 95 % interval |\n|---|---:|---:|---|---:|---|\n")
	for _, c := range opts.cells {
		now, before := rounds(all, holdfast, c), rounds(all, earlier, c)
		fmt.Fprintf(&b, "| %s | %d", c.op, c.pipeline)
		for _, figure := range []func(result) float64{
			func(r result) float64 { return r.cpu },
			func(r result) float64 { return r.perSecond },
		} {
			middle, low, high := medianInterval(ratios(now, before, figure))
			fmt.Fprintf(&b, " | × %.3f | %.3f to %.3f", middle, low, high)
		}
		b.WriteString(" |\n")
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// ratios are those of a figure in each pair.
func ratios(now, before []result, figure func(result) float64) []float64 {
	list := make([]float64, len(now))
	for i := range now {
		list[i] = figure(now[i]) / figure(before[i])
	}
	return list
}

// medianInterval is the median of at least one value, and its 95 % confidence interval. The ends of
// the interval are order statistics: how many values are below the true median has a binomial
// distribution, whatever the distribution of the values. Fewer than six values are not enough for
// 95 %, and the interval is their whole range.
func medianInterval(values []float64) (middle, low, high float64) {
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
