package page

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// workload returns the name of the row for t.
func (t Throughput) workload() string {
	if t.Pipeline == 1 {
		return t.Command
	}
	return fmt.Sprintf("%s, pipeline %d", t.Command, t.Pipeline)
}

// on returns the result of the given system for the same workload as t.
func (r Results) on(system string, t Throughput) Throughput {
	return find(r.Throughput, func(o Throughput) bool { return o.System == system && o.workload() == t.workload() })
}

func (r Results) throughput(o output, run Run) {
	perSecond := func(t Throughput) string {
		if t.System == run.Baseline {
			return rate(t.PerSecond)
		}
		return fmt.Sprintf("%s (%.2f)", rate(t.PerSecond), ratio(t.PerSecond, r.on(run.Baseline, t).PerSecond))
	}
	cpu := func(t Throughput) string { return fmt.Sprintf("%.1f", ratio(t.MasterCPU, 1000)) }
	endsIn := func(suffixes ...string) func(Throughput) bool {
		return func(t Throughput) bool {
			return slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(t.System, s) })
		}
	}
	main := slices.DeleteFunc(slices.Clone(r.Throughput), endsIn(Always, AlwaysWait, WithStandby))
	durable := filter(r.Throughput, func(t Throughput) bool {
		return r.on(run.Baseline+Always, t).PerSecond > 0 && endsIn(Holdfast, run.Baseline, Always, AlwaysWait)(t)
	})
	standby := filter(r.Throughput, func(t Throughput) bool {
		return r.on(Holdfast+WithStandby, t).PerSecond > 0 && endsIn(Holdfast, WithStandby)(t)
	})
	o.tables["throughput"] = throughputTable(main, perSecond) + "\n" + run.String() + "\n"
	o.tables["throughput-p99"] = throughputTable(main, func(t Throughput) string { return millis(t.P99) })
	o.tables["cpu"] = throughputTable(main, cpu)
	o.tables["durability"] = throughputTable(durable, perSecond)
	o.tables["standby"] = throughputTable(standby, func(t Throughput) string { return perSecond(t) + ", " + cpu(t) + " µs" })

	c := chart{title: "Throughput relative to " + run.Baseline + " (higher is better)", run: run, columns: 2}
	c.note = "Redis and Valkey reply before a write is synced or replicated. Lines show the range of the rounds."
	for _, t := range main {
		base := r.on(run.Baseline, t).PerSecond
		b := bar{group: t.Command, system: t.System, value: ratio(t.PerSecond, base), low: ratio(slices.Min(t.Rounds), base), high: ratio(slices.Max(t.Rounds), base)}
		if b.text = fmt.Sprintf("%.2f", b.value); t.System == run.Baseline {
			b.text = rate(base) + "/s"
		}
		p := c.panel(fmt.Sprintf("Pipeline depth %d", t.Pipeline))
		p.bars, p.reference = append(p.bars, b), 1
	}
	o.charts["throughput"] = c
}

// policies formats the results of the policies section like those of the throughput section.
func (r Results) policies(o output, run Run) {
	theirs := output{map[string]string{}, map[string]chart{}}
	Results{Throughput: r.Policies}.throughput(theirs, run)
	o.tables["policies-throughput"], o.tables["policies-cpu"] = theirs.tables["throughput"], theirs.tables["cpu"]
}

// throughputTable returns a table of one figure by workload and system, followed by the problems of
// the measurements.
func throughputTable(results []Throughput, figure func(Throughput) string) string {
	t := pivot("command", results, func(t Throughput) (row, column, text string) { return t.workload(), t.System, figure(t) })
	for _, r := range results {
		if r.Problem != "" {
			fmt.Fprintf(t, "\n%s, %s: %s.\n", r.System, r.workload(), r.Problem)
		}
	}
	return t.String()
}

func (r Results) latency(o output, run Run) {
	sorted := slices.Clone(r.Latency)
	slices.SortStableFunc(sorted, func(a, b Latency) int { return cmp.Or(strings.Compare(a.Command, b.Command), a.Offered-b.Offered) })
	o.tables["latency"] = pivot("offered load", sorted, func(l Latency) (row, column, text string) {
		return fmt.Sprintf("%s %s/s", count(l.Offered), l.Command), l.System, millis(l.P50) + " / " + millis(l.P99)
	}).measured(run)

	c := chart{title: "Latency against load (lower is better)", run: run, columns: 2}
	c.note = "Open loop without pipelining. Each line ends at the first rate that the system cannot sustain."
	for _, l := range r.Latency {
		for i, micros := range []int64{l.P50, l.P99} {
			p := c.panel(l.Command + []string{", median (ms)", ", p99 (ms)"}[i])
			p.xLabel, p.logarithmic = "offered load (thousands of commands per second)", true
			p.points = append(p.points, point{l.System, ratio(l.Offered, 1000), ratio(max(micros, 1), 1000)})
		}
	}
	o.charts["latency"] = c
}

// median returns the median outage in milliseconds.
func (f Failover) median() int64 {
	sorted := slices.Sorted(slices.Values(f.Millis))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func (r Results) failover(o output, run Run) {
	t := newTable("write outage", "median", "shortest", "longest")
	c := chart{title: "Write outage after the master crashes (lower is better)", run: run, columns: 1}
	c.note = "Sentinel uses down-after-milliseconds 1000. Lines show the range of the runs."
	p := c.panel("")
	for _, f := range r.Failover {
		low, high := slices.Min(f.Millis), slices.Max(f.Millis)
		t.row(f.System, seconds(f.median()), seconds(low), seconds(high))
		p.bars = append(p.bars, bar{f.System, f.System, seconds(f.median()), float64(f.median()), float64(low), float64(high)})
	}
	o.tables["failover"], o.charts["failover"] = t.measured(run), c
}

func (p Partition) String() string { return count(p.Lost) + " of " + count(p.Acknowledged) }

func (r Results) partition(o output, run Run) {
	t := newTable("system", "acknowledged writes", "lost")
	c := chart{title: "Acknowledged writes lost in a network partition (lower is better)", run: run, columns: 1}
	c.note = "The master and a third of the clients are cut off from the other two hosts."
	p := c.panel("")
	for _, row := range r.Partition {
		t.row(row.System, count(row.Acknowledged), count(row.Lost))
		p.bars = append(p.bars, bar{group: row.System, system: row.System, text: row.String(), value: float64(row.Lost)})
	}
	o.tables["partition"], o.charts["partition"] = t.measured(run), c
}

// summary returns the table that compares Holdfast with the baseline in README.md, or "" if a
// section is missing.
func (r Results) summary() string {
	const both = 2 // each section starts with Holdfast and the baseline
	if min(len(r.Throughput), len(r.Memory), len(r.Failover), len(r.Partition)) < both {
		return ""
	}
	run := r.Runs["throughput"]
	perSecond := func(system, command string) string {
		return rate(r.on(system, Throughput{Command: command, Pipeline: 1}).PerSecond)
	}
	t := newTable("", Holdfast, run.Baseline+WithSentinel)
	t.row("Processes", "3", "6")
	t.row("Write outage after a master crash", seconds(r.Failover[0].median()), seconds(r.Failover[1].median()))
	t.row("Acknowledged writes lost in a partition", r.Partition[0].String(), r.Partition[1].String())
	t.row("SETs per second", perSecond(Holdfast, "SET"), perSecond(run.Baseline, "SET"))
	t.row("SETs per second, synced to a replica before the reply", perSecond(Holdfast, "SET"), perSecond(run.Baseline+AlwaysWait, "SET"))
	t.row("GETs per second", perSecond(Holdfast, "GET"), perSecond(run.Baseline, "GET"))
	t.row("Memory per node for "+r.Memory[0].dataset(), mebibytes(r.Memory[0].Resident), mebibytes(r.Memory[1].Resident))
	for _, section := range []string{"memory", "failover", "partition"} {
		run.Scale = min(run.Scale, r.Runs[section].Scale)
	}
	run.Rounds, run.Seconds = 0, 0
	return t.measured(run)
}
