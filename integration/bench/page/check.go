package page

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A shorter run is a trial, and cannot be saved.
const (
	minSeconds = 10
	minRounds  = 3
)

// The conditions under which results are plausible.
const (
	// A system is clearly faster than another if its slowest round exceeds the other's fastest
	// round by this factor.
	noise = 1.1
	// Most rounds must be within this fraction of the median, and no two may differ by more than
	// the factor maxRange. A single outlier does not move the median, so it is tolerated.
	nearMedian, maxRange = 0.2, 2
	minSetShare          = 0.7 // of HSET with the same payload
	minGeneratorShare    = 0.8 // of redis-benchmark
)

// CheckLength returns an error if a run of the named section is too short to be published. That
// depends only on the settings, never on the results.
func (r Run) CheckLength(section string) error {
	switch {
	case r.Seconds > 0 && r.Seconds < minSeconds:
		return fmt.Errorf("the measurements are shorter than %d s", minSeconds)
	case r.Rounds > 0 && r.Rounds < minRounds && section != "network":
		return fmt.Errorf("there are fewer than %d rounds", minRounds)
	}
	return nil
}

// loads returns the results of a section that measures workloads, or nil for any other section.
func (r Results) loads(section string) []Load {
	return map[string][]Load{"throughput": r.Throughput, "latency": r.Latency, "network": r.Network}[section]
}

// failures returns the measurements and checks of a section that have failed.
func (r Results) failures(section string) (list []string) {
	switch section {
	case "sessions":
		list = slices.Clone(r.SessionFailures)
	case "views":
		for _, v := range filter(r.Views, func(v Views) bool { return v.Problem != "" }) {
			list = append(list, v.Label+": "+v.Problem)
		}
	default:
		for _, l := range filter(r.loads(section), func(l Load) bool { return l.Problem != "" }) {
			list = append(list, fmt.Sprintf("%s, %v: %s", l.System, l.Workload, l.Problem))
		}
	}
	return list
}

// caveats returns a Markdown list of a section's failures and implausible results, or "".
func (r Results) caveats(section string) string {
	list, loads := r.failures(section), r.loads(section)
	for _, l := range loads {
		if why := l.objection(loads); why != "" {
			list = append(list, fmt.Sprintf("%s, %v: %s", l.System, l.Workload, why))
		}
	}

	// Most targets are multiples of the idle write, so an inflated one would flatter them.
	idle, loaded := r.scenario("idle"), r.scenario("pool")
	if section == "views" && loaded.Count > 0 && ratio(idle.Write.P50, loaded.Write.P50) > noise {
		list = append(list, idle.Label+": writes were slower than under load, so the ratios are too favorable")
	}

	if len(list) == 0 {
		return ""
	}
	return "\n| problems in this run |\n|---|\n| " + strings.Join(list, " |\n| ") + " |\n"
}

// objection returns the reason why l is implausible next to the other results, or "".
func (l Load) objection(loads []Load) string {
	s := l.of(perSecond)
	near := filter(l.Rounds, func(r Sample) bool {
		return ratio(max(r.PerSecond-s.median, s.median-r.PerSecond), s.median) <= nearMedian
	})
	switch {
	case len(l.Rounds) == 0:
		return "" // listed as a failure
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

// Failure returns an error if a measurement or a check has failed.
func (r Results) Failure() error {
	var errs []error
	for _, section := range slices.Sorted(maps.Keys(r.Runs)) {
		for _, text := range r.failures(section) {
			errs = append(errs, errors.New(text))
		}
	}
	return errors.Join(errs...)
}
