package page

import (
	"fmt"
	"strings"
)

// Views is the result of one scenario of the page view benchmark.
type Views struct {
	Scenario string `json:"scenario"`
	Label    string `json:"label"`
	Millis   int64  `json:"duration_ms"`
	Problem  string `json:"problem,omitempty"` // why the scenario failed; it may still have samples

	Rate     int  `json:"offered_per_second,omitempty"`
	Users    int  `json:"users,omitempty"`
	Express  bool `json:"express,omitempty"` // a page view is an HTTP request; Read and Write are zero
	Count    int  `json:"page_views,omitempty"`
	Renewals int  `json:"renewals,omitempty"`
	Skipped  *int `json:"renewals_skipped,omitempty"` // nil without TOUCHAFTER

	Read  Latency `json:"read,omitzero"`
	Write Latency `json:"write,omitzero"`
	View  Latency `json:"page_view,omitzero"`

	LoadedBytes int64 `json:"loaded_bytes,omitempty"` // only for the bulk load, which has no page views
}

// String returns a one-line summary.
func (v Views) String() string {
	text := fmt.Sprintf("%-14s %8s", v.Scenario, seconds(v.Millis))
	if v.Count > 0 {
		text += fmt.Sprintf("  read %v  write %v  page view %v", v.Read, v.Write, v.View)
	}
	return strings.TrimSpace(text + "  " + v.Problem)
}

// Latency summarizes all samples of a measurement, in microseconds.
type Latency struct {
	P50  int64 `json:"p50_us"`
	P99  int64 `json:"p99_us"`
	P999 int64 `json:"p999_us"`
	Max  int64 `json:"max_us"`
}

// String returns the median and the p99 in milliseconds.
func (l Latency) String() string {
	if l.Max == 0 {
		return missing
	}
	return millis(l.P50) + " / " + millis(l.P99)
}

// scenario returns the result of the named scenario, or the zero value.
func (r Results) scenario(name string) Views {
	return find(r.Views, func(v Views) bool { return v.Scenario == name })
}

func (r Results) views(o output, run Run) {
	const corner = "median / p99, ms"
	commands, express := &grid{corner: corner}, &grid{corner: corner}

	for _, v := range filter(r.Views, func(v Views) bool { return v.Count > 0 }) {
		g := commands
		if v.Express {
			g = express
		} else {
			g.set(v.Label, "read", v.Read.String())
			g.set(v.Label, "write", v.Write.String())
		}

		g.set(v.Label, "page view", "**"+v.View.String()+"**")
		g.set(v.Label, "slowest", millis(v.View.Max))
		g.set(v.Label, "samples", fmt.Sprintf("%s in %.0f s", count(v.Count), ratio(v.Millis, 1000)))
		g.set(v.Label, "click interval", count(v.Users/v.Rate)+" s")
		if v.Skipped != nil {
			g.set(v.Label, "renewals skipped", fmt.Sprintf("%.0f%%", 100*ratio(*v.Skipped, v.Renewals)))
		}
	}

	o.tables["views"] = commands.measured(run)
	o.tables["views-express"] = express.String()
	o.tables["views-targets"] = r.targets()
}

// targets returns a table that compares the results with their targets. It omits the figures whose
// scenarios were not measured. A scenario that has failed meets no target.
func (r Results) targets() string {
	g := &grid{}
	row := func(name, measured, target string, met bool) {
		g.set(name, "measured", measured)
		g.set(name, "target", target)
		g.set(name, "met", map[bool]string{true: "yes", false: "**no**"}[met])
	}

	medianView := func(v Views) int64 { return v.View.P50 }
	commandP99 := func(v Views) int64 { return max(v.Read.P99, v.Write.P99) }
	writeP99 := func(v Views) int64 { return v.Write.P99 }
	w := r.scenario("idle").Write.P50

	for _, t := range []struct {
		name      string
		figure    func(Views) int64
		scenarios []string
		limit     float64 // as a multiple of base
		base      int64
		unit      string
	}{
		{"median page view", medianView, []string{"pool"}, 1.5, w, "W"},
		{"median page view", medianView, []string{"shared"}, 1.7, w, "W"},
		{"median page view", medianView, []string{"touch-10s", "touch-30s", "touch-50s"}, 2, medianView(r.scenario("redis")), "× Redis"},
		{"p99 of the slower command", commandP99, []string{"idle", "pool", "shared", "quiet"}, 2.5, w, "W"},
		{"write p99", writeP99, []string{"snapshot", "backup", "rebuild"}, 1.5, writeP99(r.scenario("quiet")), "× quiet"},
	} {
		for _, name := range t.scenarios {
			v := r.scenario(name)
			if v.Count == 0 || t.base == 0 {
				continue
			}

			got := ratio(t.figure(v), t.base)
			row(t.name+strings.TrimPrefix(v.Label, Holdfast), fmt.Sprintf("%.2f %s", got, t.unit),
				fmt.Sprintf("at most %g", t.limit), got <= t.limit && v.Problem == "")
		}
	}

	if load := r.scenario("load"); load.LoadedBytes > 0 {
		const target = 40
		got := ratio(load.LoadedBytes, load.Millis) / 1000
		row("bulk load over one connection", fmt.Sprintf("%.1f MB/s", got), fmt.Sprint("at least ", target), got >= target)
	}

	if w > 0 {
		g.corner = "W = " + millis(w) + " ms"
	}
	return g.String()
}
