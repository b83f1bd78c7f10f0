package page

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// comparison returns a table with a column for each of the given systems that has results.
func comparison(corner string, loads []Load, systems []string, figure func(Load) string) *grid {
	g := &grid{corner: corner}
	for _, system := range systems {
		for _, l := range filter(loads, func(l Load) bool { return l.System == system }) {
			g.set(l.String(), system, figure(l))
		}
	}
	return g
}

// sharedWith returns the results for the workloads with which a system was measured.
func sharedWith(system string, loads []Load) []Load {
	return filter(loads, func(l Load) bool { return lookup(loads, system, l.Workload).System != "" })
}

// addRatios adds a column with the throughput of one system divided by that of another.
func (g *grid) addRatios(column string, loads []Load, system, other string) {
	for _, l := range loads {
		if base := lookup(loads, other, l.Workload).PerSecond(); l.System == system && base > 0 {
			g.set(l.String(), column, fmt.Sprintf("**%.2f**", ratio(l.PerSecond(), base)))
		}
	}
}

// thousands formats the median and the range of the commands per second.
func thousands(l Load) string {
	s, format := l.of(perSecond), "%.1f (%.1f–%.1f)"
	if s.median >= 100_000 {
		format = "%.0f (%.0f–%.0f)"
	}
	return fmt.Sprintf(format, ratio(s.median, 1000), ratio(s.low, 1000), ratio(s.high, 1000))
}

func micros(l Load, figure func(Sample) int64) string {
	return fmt.Sprintf("%.1f µs", ratio(l.of(figure).median, 1000))
}

func (r Results) throughput(o output, run Run) {
	const corner = "thousand commands/s"
	loads, redis := r.Throughput, run.Baseline
	valkey := find(loads, func(l Load) bool { return strings.HasPrefix(l.System, "Valkey") && l.System != redis }).System
	main := []string{Holdfast + Before, Holdfast, redis, redis + WithRewrites, valkey}
	g := comparison(corner, loads, main, thousands)
	g.addRatios("before × Redis", loads, Holdfast+Before, redis)
	g.addRatios("× Redis", loads, Holdfast, redis)
	g.addRatios("× Valkey", loads, Holdfast, valkey)
	o.tables["throughput"] = g.measured(run)

	o.tables["cost"] = comparison("master's CPU time per command, p99 latency", loads, main, func(l Load) string {
		return micros(l, masterCPU) + ", " + millis(l.of(p99).median) + " ms"
	}).String()

	g = comparison(corner, sharedWith(redis+Durable, loads), []string{Holdfast + Before, Holdfast, redis + Durable}, thousands)
	g.addRatios("before × Redis", loads, Holdfast+Before, redis+Durable)
	g.addRatios("× Redis", loads, Holdfast, redis+Durable)
	o.tables["durability"] = g.String()

	g = comparison(corner+", master's CPU time", sharedWith(Holdfast+WithStandby, loads), []string{Holdfast, Holdfast + WithStandby}, func(l Load) string {
		return thousands(l) + ", " + micros(l, masterCPU)
	})
	g.addRatios("ratio", loads, Holdfast+WithStandby, Holdfast)
	o.tables["standby"] = g.String()

	g = &grid{corner: corner + ", generator's CPU time"}
	for _, theirs := range filter(loads, func(l Load) bool { return strings.HasSuffix(l.System, CrossCheck) }) {
		ours := lookup(loads, strings.TrimSuffix(theirs.System, CrossCheck), theirs.Workload)
		for i, l := range []Load{ours, theirs} {
			g.set(strings.TrimSuffix(theirs.System, CrossCheck)+", "+theirs.String(), []string{"`bench`", "`redis-benchmark`"}[i],
				fmt.Sprintf("%.1f, %s", ratio(l.PerSecond(), 1000), micros(l, clientCPU)))
		}
	}
	o.tables["generator"] = g.String()
	o.charts["throughput"] = throughputChart(loads, run, append(main, redis+Durable))
}

func throughputChart(loads []Load, run Run, systems []string) chart {
	c := chart{title: "Throughput relative to " + run.Baseline + " (higher is better)", run: run, columns: 2}
	c.note = "Only Holdfast and always + WAIT sync and replicate a write before replying. Lines show the range."
	for _, l := range filter(loads, func(l Load) bool { return slices.Contains(systems, l.System) }) {
		base, s := max(1, lookup(loads, run.Baseline, l.Workload).PerSecond()), l.of(perSecond)
		b := bar{group: l.Command, system: l.System, value: ratio(s.median, base), low: ratio(s.low, base), high: ratio(s.high, base)}
		if b.text = fmt.Sprintf("%.2f", b.value); l.System == run.Baseline {
			b.text = rate(base) + "/s"
		}
		p := c.panel(fmt.Sprintf("Pipeline depth %d", l.Pipeline))
		p.bars, p.reference = append(p.bars, b), 1
	}
	return c
}

func (r Results) latency(o output, run Run) {
	g, verdicts := &grid{corner: "median / p99 (range of the p99), ms"}, ""
	for _, l := range filter(r.Latency, func(l Load) bool { return l.Offered > 0 }) {
		median, tail := l.of(p50).median, l.of(p99)
		g.set(l.String(), l.System, fmt.Sprintf("%s / %s (%s–%s)", millis(median), millis(tail.median), millis(tail.low), millis(tail.high)))
		most := lookup(r.Latency, l.System, Workload{Command: l.Command, Connections: l.Connections, Pipeline: 1}).PerSecond()
		if l.Offered == Half(most) {
			verdicts += fmt.Sprintf("\n%s executes at most %s SETs per second without pipelining. At half of that rate,\nthe p99 is **%.1f times** the median.\n",
				l.System, rate(most), ratio(tail.median, median))
		}
	}
	o.tables["latency"] = g.String() + verdicts + "\n" + run.String() + "\n"
}

// Half returns the rate that the latency section offers to a system with the given maximum rate.
func Half(perSecond int64) int { return int((perSecond + 100) / 200 * 100) }

func (r Results) network(o output, run Run) {
	g := &grid{corner: "commands per second (median latency, ms)"}
	trips := map[int64][]int64{}
	for _, l := range r.Network {
		g.set(l.String(), l.System, fmt.Sprintf("%s (%s)", rate(l.PerSecond()), millis(l.of(p50).median)))
		for _, s := range l.Rounds {
			trips[l.Delay] = append(trips[l.Delay], s.RoundTrip)
		}
	}
	var achieved []string
	for _, delay := range slices.Sorted(maps.Keys(trips)) {
		achieved = append(achieved, millis(spreadOf(trips[delay]).median)+" ms")
	}
	o.tables["network"] = fmt.Sprintf("%v\nA PING between idle nodes took %s.\n%v\n", g, strings.Join(achieved, " and "), run)
}
