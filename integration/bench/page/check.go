package page

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The conditions under which results may be published.
const (
	minSeconds = 10
	minRounds  = 3
	// A system is clearly faster than another if its slowest round exceeds the other's fastest
	// round by this factor.
	noise = 1.1
	// Most rounds must be within this fraction of the median, and no two may differ by more than
	// the factor maxRange. A single outlier does not move the median, so it is tolerated.
	nearMedian, maxRange = 0.2, 2
	minSetShare          = 0.7 // of HSET with the same payload
	minGeneratorShare    = 0.8 // of redis-benchmark
)

// Objections returns the reasons why the results must not be published, if there are any.
func (r Results) Objections() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(r.Runs)) {
		switch run := r.Runs[name]; {
		case run.Scale < 1:
			list = append(list, name+": -scale is less than 1")
		case run.Seconds > 0 && run.Seconds < minSeconds:
			list = append(list, fmt.Sprintf("%s: the measurements are shorter than %d s", name, minSeconds))
		case run.Rounds > 0 && run.Rounds < minRounds && name != "network":
			list = append(list, fmt.Sprintf("%s: there are fewer than %d rounds", name, minRounds))
		}
	}
	for _, loads := range [][]Load{r.Throughput, r.Latency, r.Network} {
		for _, l := range loads {
			if why := l.objection(loads); why != "" {
				list = append(list, fmt.Sprintf("%s, %v: %s", l.System, l.Workload, why))
			}
		}
	}
	return list
}

// objection returns the reason why l is implausible next to the other results, or "".
func (l Load) objection(loads []Load) string {
	s := l.of(perSecond)
	near := filter(l.Rounds, func(r Sample) bool {
		return ratio(max(r.PerSecond-s.median, s.median-r.PerSecond), s.median) <= nearMedian
	})
	switch {
	case l.Problem != "":
		return l.Problem
	case 2*len(near) <= len(l.Rounds) || s.high > maxRange*s.low:
		return fmt.Sprintf("the rounds range from %s to %s per second", count(s.low), count(s.high))
	}
	other := func(system string, w Workload) spread { return lookup(loads, system, w).of(perSecond) }
	for _, suffix := range []string{Durable, WithRewrites, WithStandby} {
		base, costlier := strings.CutSuffix(l.System, suffix)
		if b := other(base, l.Workload); costlier && b.high > 0 && ratio(s.low, b.high) > noise {
			return "faster than " + base + ", which does less work"
		}
	}
	unpipelined, hash := l.Workload, l.Workload
	unpipelined.Pipeline, hash.Command = 1, "HSET"
	switch {
	case ratio(other(l.System, unpipelined).low, s.high) > noise:
		return "slower than without pipelining"
	case l.Command == "SET" && ratio(s.median, other(l.System, hash).median) < minSetShare:
		return "far slower than HSET with the same payload"
	case ratio(s.high, other(l.System+CrossCheck, l.Workload).median) < minGeneratorShare:
		return "far slower than with redis-benchmark as the load generator"
	}
	return ""
}

// Failure returns an error if a measurement has failed.
func (r Results) Failure() error {
	if l := find(slices.Concat(r.Throughput, r.Latency, r.Network), func(l Load) bool { return l.Problem != "" }); l.Problem != "" {
		return fmt.Errorf("%s, %v: %s", l.System, l.Workload, l.Problem)
	}
	return nil
}
