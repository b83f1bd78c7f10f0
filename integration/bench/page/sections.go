package page

import (
	"fmt"

	"github.com/dustin/go-humanize"
)

func (r Results) sessions(o output, run Run) {
	g := &grid{corner: "latency, ms"}
	for _, p := range r.Sessions {
		g.set(p.Name, "commands", count(p.Commands))
		for i, column := range []string{"p50", "p99", "p99.9", "max"} {
			g.set(p.Name, column, millis(p.Micros[i]))
		}
	}
	o.tables["sessions"] = g.measured(run)
}

// growthTolerance is the factor by which a case's time may grow more than it does in Redis.
const growthTolerance = 3

func (r Results) growth(o output, run Run) {
	g := &grid{corner: "µs per call, small → large value"}
	times := func(ns [2]int) string { return fmt.Sprintf("%.1f → %.1f", ratio(ns[0], 1000), ratio(ns[1], 1000)) }
	for _, c := range r.Growth {
		allowed, theirs := 1.0, missing
		if c.Redis[0] > 0 {
			allowed, theirs = max(1, ratio(c.Redis[1], c.Redis[0])), times(c.Redis)
		}
		if row := fmt.Sprintf("`%s` after `%s`", c.Case, c.Data); ratio(c.Holdfast[1], c.Holdfast[0]) > growthTolerance*allowed {
			g.set(row, Holdfast, times(c.Holdfast))
			g.set(row, run.Baseline, theirs)
		}
	}
	text := fmt.Sprintf("In %d of %d cases, the time per call grows more than %d times as much as in %s.\n", len(g.rows), len(r.Growth), growthTolerance, run.Baseline)
	if len(g.rows) > 0 {
		text += "\n" + g.String() + "\n"
	}
	o.tables["growth"] = text + run.String() + "\n"
}

func (m Memory) size() string { return humanize.SI(float64(m.Size), "B") }

func (r Results) memory(o output, run Run) {
	g := &grid{corner: "mean size"}
	c := chart{title: "Resident memory of Holdfast relative to " + run.Baseline + " (lower is better)", run: run, columns: 1}
	c.note = "One process per system, measured immediately after every value has been written twice."
	p := c.panel("")
	p.xLabel, p.reference = "mean size of a value (kB)", 1
	for _, m := range r.Memory {
		relative := ratio(m.Holdfast.Busy, m.Redis.Busy)
		g.set(m.size(), m.Type, fmt.Sprintf("**%.2f** / %.2f (%s MiB)", relative, ratio(m.Holdfast.Idle, m.Redis.Idle), mebibytes(m.Redis.Busy)))
		p.points = append(p.points, point{m.Type, ratio(m.Size, 1000), relative})
	}
	o.tables["memory"], o.charts["memory"] = g.measured(run), c
}

func (r Results) failover(o output, run Run) {
	g := &grid{corner: "write outage"}
	for _, f := range r.Failover {
		s := spreadOf(f.Millis)
		g.set(f.System, "median", seconds(s.median))
		g.set(f.System, "range", seconds(s.low)+" to "+seconds(s.high))
	}
	o.tables["failover"] = g.measured(run)
}

func (p Partition) String() string { return count(p.Lost) + " of " + count(p.Acknowledged) }

func (r Results) partition(o output, run Run) {
	g := &grid{corner: "system"}
	c := chart{title: "Acknowledged writes lost in a network partition (lower is better)", run: run, columns: 1}
	c.note = "The master and a third of the clients are cut off from the other two hosts."
	p := c.panel("")
	for _, row := range r.Partition {
		g.set(row.System, "acknowledged writes", count(row.Acknowledged))
		g.set(row.System, "lost", count(row.Lost))
		p.bars = append(p.bars, bar{group: row.System, system: row.System, text: row.String(), value: float64(row.Lost)})
	}
	o.tables["partition"], o.charts["partition"] = g.measured(run), c
}

const lead = `At equal durability, Holdfast executes **%.1f times** as many SETs per second as %s, and
%.1f times as many with pipelining. Compared with ordinary Redis, which replies before a write is
synced or replicated, it executes **%.2f times** as many, and %.2f times as many with pipelining.

`

// summary returns the comparison with the baseline in README.md, or "" if a section is missing.
func (r Results) summary() string {
	const both, sessionSize = 2, 2500 // the fault sections start with Holdfast and the baseline
	if min(len(r.Throughput), len(r.Memory), len(r.Failover), len(r.Partition)) < both {
		return ""
	}
	run, g := r.Runs["throughput"], &grid{}
	row := func(name, ours, theirs string) {
		g.set(name, Holdfast, ours)
		g.set(name, run.Baseline+WithSentinel, theirs)
	}

	for _, v := range []struct{ name, ours, theirs string }{
		{"Page view in three zones, median / p99 in ms", "pool", "redis"},
		{"The same with `TOUCHAFTER 60` and a click every 10 s", "touch-10s", "redis"},
		{"Request to an Express application, median / p99 in ms", "express", "express-redis"},
		{"The same request with `TOUCHAFTER 60`", "express-touch", "express-redis"},
	} {
		row(v.name, r.scenario(v.ours).View.String(), r.scenario(v.theirs).View.String())
	}

	compare := func(name, redis, command string) (ratios [2]float64) {
		var ours, theirs [2]int64
		for i, pipeline := range []int{1, 16} {
			w := Workload{Command: command, Connections: Connections, Pipeline: pipeline}
			ours[i], theirs[i] = lookup(r.Throughput, Holdfast, w).PerSecond(), lookup(r.Throughput, redis, w).PerSecond()
			ratios[i] = ratio(ours[i], theirs[i])
		}
		row(name, rate(ours[0])+" / "+rate(ours[1]), rate(theirs[0])+" / "+rate(theirs[1]))
		return ratios
	}
	durable := compare("SETs per second, Redis with `appendfsync always` and WAIT", run.Baseline+Durable, "SET")
	ordinary := compare("SETs per second, Redis with `appendfsync everysec`", run.Baseline, "SET")
	compare("GETs per second", run.Baseline, "GET")
	row("Acknowledged writes lost in a partition", r.Partition[0].String(), r.Partition[1].String())
	row("Write outage after a master crash", seconds(spreadOf(r.Failover[0].Millis).median), seconds(spreadOf(r.Failover[1].Millis).median))
	m := find(r.Memory, func(m Memory) bool { return m.Size == sessionSize })
	row("Memory per node for "+count(m.Count)+" sessions of "+m.size(), mebibytes(m.Holdfast.Busy)+" MiB", mebibytes(m.Redis.Busy)+" MiB")
	row("Processes", "3", "6")
	return fmt.Sprintf(lead, durable[0], run.Baseline, durable[1], ordinary[0], ordinary[1]) + g.String() +
		"\nMeasured on " + run.Machine + ".\n" + r.caveats("views") + r.caveats("throughput")
}
