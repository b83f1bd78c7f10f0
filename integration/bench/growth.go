//go:build linux

package main

import (
	_ "embed"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/integration/bench/page"
)

//go:embed testdata/growth.txt
var growthCases string

// The parameters of the growth benchmark.
const (
	smallValue = 1000 // elements; enough for Redis to use the same encoding as for a large value
	largeValue = 1_000_000
	// A case runs in growthRounds rounds of growthCalls calls. The fastest round counts, because
	// the others may include background work.
	growthRounds, growthCalls = 4, 64
	growthPipeline            = 8
)

// growthData is a dataset of testdata/growth.txt.
type growthData struct {
	fill, then string
	cases      []string
}

// parseGrowth returns the datasets, and the commands that need no case.
func parseGrowth() (datasets []*growthData, skipped []string) {
	var d *growthData
	for line := range strings.SplitSeq(growthCases, "\n") {
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "", "#":
		case "skip":
			skipped = append(skipped, strings.Fields(rest)...)
		case "fill":
			d = &growthData{fill: rest}
			datasets = append(datasets, d)
		case "then":
			d.then = rest
		default:
			d.cases = append(d.cases, line)
		}
	}
	return datasets, skipped
}

// expand returns the commands of a line for count consecutive elements of a value that has n.
func expand(line string, first, count, n int) (commands [][]string) {
	line = strings.ReplaceAll(line, "$n", strconv.Itoa(n))
	for i := first; i < first+count; i++ {
		for command := range strings.SplitSeq(strings.ReplaceAll(line, "$i", strconv.Itoa(i)), ";") {
			if args := strings.Fields(command); len(args) > 0 {
				commands = append(commands, args)
			}
		}
	}
	return commands
}

// measureGrowth measures the CPU time of every case on a small and a large value.
func measureGrowth(o options) (r page.Results, err error) {
	datasets, _ := parseGrowth()
	for _, d := range datasets {
		var times [2][][2]int
		for i, name := range []string{holdfast, redis} {
			err := withHost(o.progress, func(h *host) { times[i] = d.measure(startServer(h, name, o), o.scaled(largeValue)) })
			if err != nil {
				return r, fmt.Errorf("%s, %s: %w", name, d.fill, err)
			}
		}
		for i, line := range d.cases {
			r.Growth = append(r.Growth, page.Growth{Data: d.fill, Case: line, Holdfast: times[0][i], Redis: times[1][i]})
		}
	}
	return r, nil
}

// measure returns the nanoseconds per call of each case, on the small and on the large value. They
// are zero if the server is a Redis that lacks one of the commands.
func (d *growthData) measure(s *server, large int) [][2]int {
	const calls = growthRounds * growthCalls
	times := make([][2]int, len(d.cases))
	supported := func(line string, err error) bool {
		if err != nil && (s.holdfast || !strings.Contains(err.Error(), "unknown command")) {
			s.h.Fatalf("%s: %v", line, err)
		}
		return err == nil
	}
	for size, n := range []int{smallValue, max(large, 4*calls*len(d.cases))} {
		for i, line := range d.cases {
			// A case uses up much of a small value, so each case gets a new one.
			if (size == 0 || i == 0) && !supported(d.fill, d.load(s, n)) {
				return times
			}
			if t, err := s.timeCalls(line, n/3+size*i*calls, n); supported(line, err) {
				times[i][size] = t
			}
		}
	}
	return times
}

// load replaces the server's data with a value of n elements.
func (d *growthData) load(s *server, n int) error {
	const batch = 1000
	s.admin.MustDo(s.h, "FLUSHALL")
	for first := 1; first <= n; first += batch {
		if err := send(s.admin, expand(d.fill, first, min(batch, n+1-first), n)); err != nil {
			return err
		}
	}
	err := send(s.admin, expand(d.then, 1, 1, n))
	if n > smallValue {
		s.waitQuiet()
	}
	return err
}

// timeCalls returns the server's CPU time per call of a case, in nanoseconds.
func (s *server) timeCalls(line string, first, n int) (int, error) {
	best := math.Inf(1)
	for round := range growthRounds {
		commands := expand(line, first+round*growthCalls, growthCalls, n)
		before := cpuSeconds(s.h, s.pid)
		for pipeline := range slices.Chunk(commands, len(commands)/growthCalls*growthPipeline) {
			if err := send(s.admin, pipeline); err != nil {
				return 0, err
			}
		}
		best = min(best, cpuSeconds(s.h, s.pid)-before)
	}
	return int(best * 1e9 / growthCalls), nil
}
