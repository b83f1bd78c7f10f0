//go:build linux

package main

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"
)

// microsPerCommand converts CPU seconds per 100,000 commands to microseconds per command.
const microsPerCommand = 10

// cell is one workload in the benchmark matrix.
type cell struct {
	op                    string
	connections, pipeline int
}

// cells returns every combination of command, connection count and pipeline depth.
func cells(ops []string, connections, pipelines []int) []cell {
	var list []cell
	for _, op := range ops {
		for _, c := range connections {
			for _, p := range pipelines {
				list = append(list, cell{op, c, p})
			}
		}
	}
	return list
}

// writeReport prints the median results as a Markdown table.
func writeReport(out io.Writer, opts options, all []result) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%d connections, values of %d bytes, %d keys, %v per measurement, median of %d; %s/%s, %d processors, %s.\n\n",
		opts.cells[0].connections, opts.size, opts.keys, opts.duration, opts.rounds, runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), runtime.Version())
	for _, name := range opts.systems {
		fmt.Fprintf(&b, "- `%s`: %s\n", name, describe(name))
	}
	b.WriteString("\n| command | pipeline | system | commands/s | p50 ms | p99 ms | CPU s per 100,000 | Holdfast speedup | master µs per command |\n")
	b.WriteString("|---|---:|---|---:|---:|---:|---:|---:|---:|\n")
	for _, c := range opts.cells {
		ours, measured := median(all, holdfast, c)
		for _, name := range opts.systems {
			r, ok := median(all, name, c)
			if !ok {
				continue
			}
			ratio := "–"
			if measured && name != holdfast {
				ratio = fmt.Sprintf("× %.2f", ours.perSecond/r.perSecond)
			}
			fmt.Fprintf(&b, "| %s | %d | %s | %.0f | %s | %s | %.2f | %s | %.1f |\n",
				c.op, c.pipeline, name, r.perSecond, millis(r.p50), millis(r.p99), r.cpu, ratio, microsPerCommand*r.masterCPU)
		}
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// rounds returns a system's results for cell c, in measurement order.
func rounds(all []result, system string, c cell) []result {
	var results []result
	for _, r := range all {
		if r.system == system && r.cell == c {
			results = append(results, r)
		}
	}
	return results
}

// median returns the result of the round in which system had its median throughput for cell c.
func median(all []result, system string, c cell) (result, bool) {
	results := rounds(all, system, c)
	if len(results) == 0 {
		return result{}, false
	}
	slices.SortFunc(results, func(a, b result) int { return int(a.perSecond - b.perSecond) })
	return results[len(results)/2], true
}

func millis(d time.Duration) string {
	return fmt.Sprintf("%.2f", float64(d.Microseconds())/1000)
}
