package page

import (
	"fmt"
	"slices"
)

func (m Memory) dataset() string { return count(m.Keys) + " " + m.Dataset }

func (r Results) memory(o output, run Run) {
	relative := func(m Memory) float64 {
		return ratio(m.Resident, find(r.Memory, func(b Memory) bool { return b.System == run.Baseline && b.Dataset == m.Dataset }).Resident)
	}
	text := func(m Memory) string {
		if m.System == run.Baseline {
			return mebibytes(m.Resident)
		}
		return fmt.Sprintf("%s (%.2f)", mebibytes(m.Resident), relative(m))
	}
	o.tables["memory"] = pivot("resident memory", r.Memory, func(m Memory) (_, _, _ string) { return m.dataset(), m.System, text(m) }).measured(run)
	o.tables["memory-peak"] = pivot("peak while loading", r.Memory, func(m Memory) (_, _, _ string) { return m.dataset(), m.System, mebibytes(m.Peak) }).String()

	c := chart{title: "Resident memory relative to " + run.Baseline + " (lower is better)", run: run, columns: 1}
	c.note = "One process of each system, immediately after the last write."
	p := c.panel("")
	p.reference = 1
	for _, m := range r.Memory {
		p.bars = append(p.bars, bar{group: m.dataset(), system: m.System, text: text(m), value: relative(m)})
	}
	o.charts["memory"] = c

	if gc := r.Collection; gc != nil {
		t := newTable("GET with "+count(gc.Keys)+" sessions", "duration (ms)", "commands", "p50 (ms)", "p99 (ms)", "max (ms)")
		for i, l := range []Latency{gc.Before, gc.During} {
			t.row([]string{"before", "during"}[i]+" a collection", millis(l.Elapsed), count(l.Commands), millis(l.P50), millis(l.P99), millis(l.Max))
		}
		o.tables["collection"] = t.String()
	}
}

func (r Results) connections(o output, run Run) {
	o.tables["connections"] = pivot("KiB per connection", r.Connections, func(c Connections) (row, column, text string) {
		return fmt.Sprintf("%s connections, pipeline %d", count(c.Count), c.Pipeline), c.System, fmt.Sprintf("%.1f / %.1f", ratio(c.Each, 1<<10), ratio(c.Purged, 1<<10))
	}).measured(run)
}

// peak returns the largest resident size in the samples.
func peak(samples []Sample) (bytes int64) {
	for _, s := range samples {
		bytes = max(bytes, s.Resident)
	}
	return bytes
}

func (r Results) expiry(o output, run Run) {
	const threshold = 30 // percent
	t := newTable("system", "keys at the end", "peak", "at the end", "share of the peak", fmt.Sprintf("below %d%% after", threshold), "`mem_fragmentation_ratio`")
	c := chart{title: "Resident memory after 90% of the sessions expire", run: run, columns: 1}
	c.note = "The sessions that expire are chosen at random. Redis runs with activedefrag off (the default)."
	p := c.panel("Percent of the peak")
	p.xLabel = "seconds"
	for _, line := range r.Expiry {
		top, last, below := peak(line.Samples), line.Samples[len(line.Samples)-1], missing
		for i, s := range slices.Backward(line.Samples) {
			if 100*peak(line.Samples[i:]) < threshold*top {
				below = fmt.Sprintf("%.0f s", ratio(s.Millis, 1000))
			}
		}
		t.row(line.System, count(last.Keys), mebibytes(top), mebibytes(last.Resident),
			fmt.Sprintf("%.0f%%", 100*ratio(last.Resident, top)), below, fmt.Sprintf("%.2f", last.Fragmentation))
		for _, s := range line.Samples {
			p.points = append(p.points, point{line.System, ratio(s.Millis, 1000), 100 * ratio(s.Resident, top)})
		}
	}
	o.tables["expiry"], o.charts["expiry"] = t.measured(run), c
}

// cycle returns the mean resident size and mean fragmentation ratio in cycle i of the churn
// workload, counting from 0.
func (t Timeline) cycle(i int) (resident int64, fragmentation float64) {
	n := len(t.Samples) / ChurnCycles
	for _, s := range t.Samples[i*n : (i+1)*n] {
		resident += s.Resident
		fragmentation += s.Fragmentation
	}
	return resident / int64(n), fragmentation / float64(n)
}

// growth compares the last cycle of the churn workload with the second one, because the first cycle
// starts with an empty server.
func (t Timeline) growth() string {
	const noise = 5 // percent
	early, _ := t.cycle(1)
	late, _ := t.cycle(ChurnCycles - 1)
	percent := 100 * ratio(late-early, early)
	if percent > noise {
		return fmt.Sprintf("%+.1f%%, growing", percent)
	}
	return fmt.Sprintf("%+.1f%%, not growing", percent)
}

func (r Results) churn(o output, run Run) {
	var systems, growth []string
	c := chart{title: "Resident memory while the size of the values changes", run: run, columns: 2}
	c.note = fmt.Sprintf("The same sequence of value sizes repeats %d times.", ChurnCycles)
	for _, line := range r.Churn {
		systems, growth = append(systems, line.System), append(growth, line.growth())
		for _, s := range line.Samples {
			for i, y := range []float64{ratio(s.Resident, 1<<20), s.Fragmentation} {
				p := c.panel([]string{"Resident memory (MiB)", "mem_fragmentation_ratio"}[i])
				p.xLabel, p.points = "minutes", append(p.points, point{line.System, ratio(s.Millis, 60_000), y})
			}
		}
	}
	t := newTable("mean resident memory (`mem_fragmentation_ratio`)", systems...)
	for i := range ChurnCycles {
		var cells []string
		for _, line := range r.Churn {
			resident, fragmentation := line.cycle(i)
			cells = append(cells, fmt.Sprintf("%s (%.2f)", mebibytes(resident), fragmentation))
		}
		t.row(fmt.Sprintf("cycle %d", i+1), cells...)
	}
	t.row(fmt.Sprintf("change from cycle 2 to cycle %d", ChurnCycles), growth...)
	o.tables["churn"], o.charts["churn"] = t.measured(run), c
}
