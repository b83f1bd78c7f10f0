package page

import (
	"encoding/xml"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the tables and charts from the saved results")

const repository = "../../.."

// The tables and charts in the documentation show the saved results.
func TestDocumentIsCurrent(t *testing.T) {
	t.Parallel()
	if *rewrite {
		if err := Update(repository); err != nil {
			t.Fatal(err)
		}
	}
	stale, err := Stale(repository)
	if err != nil {
		t.Fatal(err)
	}
	for name := range stale {
		t.Errorf(`%s disagrees with %s; run "make docs"`, name, resultsDir)
	}
}

const redis = "Redis 7"

func loadOf(system, command string, pipeline int, rounds ...int64) Load {
	l := Load{System: system, Workload: Workload{Command: command, Connections: Connections, Pipeline: pipeline}}
	for _, n := range rounds {
		l.Rounds = append(l.Rounds, Sample{PerSecond: 1000 * n, P50: 1000, P99: 2500, MasterCPU: 1500})
	}
	return l
}

// plausible returns throughput results with ordinary noise and one outlier.
func plausible() Results {
	return Results{
		Runs: map[string]Run{"throughput": {Baseline: redis, Scale: 1, Seconds: 10, Rounds: 3}},
		Throughput: []Load{
			loadOf(Holdfast, "SET", 1, 40, 46, 35), loadOf(Holdfast, "SET", 16, 150, 160, 100), loadOf(Holdfast, "HSET", 1, 46, 44, 50),
			loadOf(Holdfast+WithStandby, "SET", 1, 30, 30, 30),
			loadOf(redis, "SET", 1, 80, 70, 85), loadOf(redis, "SET", 16, 200, 200, 200),
			loadOf(redis+WithRewrites, "SET", 1, 92, 88, 90), loadOf(redis+CrossCheck, "SET", 1, 95),
			loadOf(redis+Durable, "SET", 1, 20, 21, 19), loadOf(redis+Durable, "SET", 16, 50, 50, 50),
		},
	}
}

// with returns r with l in place of the results for the same system and workload.
func (r Results) with(l Load) Results {
	r.Throughput[slices.IndexFunc(r.Throughput, func(o Load) bool { return o.System == l.System && o.Workload == l.Workload })] = l
	return r
}

func TestContradictionsAreReported(t *testing.T) {
	t.Parallel()
	if list := plausible().caveats("throughput"); list != "" {
		t.Errorf("ordinary noise was reported: %q", list)
	}
	failed := loadOf(Holdfast, "SET", 1, 40, 40)
	failed.Problem = "no master"
	for want, l := range map[string]Load{
		"WAIT, SET, pipeline 16: faster than":  loadOf(redis+Durable, "SET", 16, 230, 230, 230),
		"rewrites on, SET: faster than":        loadOf(redis+WithRewrites, "SET", 1, 95, 100, 100),
		"standby, SET: faster than":            loadOf(Holdfast+WithStandby, "SET", 1, 55, 55, 55),
		"slower than without pipelining":       loadOf(Holdfast, "SET", 16, 30, 30, 30),
		"SET: far slower than HSET":            loadOf(Holdfast, "HSET", 1, 70, 70, 70),
		"far slower than with redis-benchmark": loadOf(redis+CrossCheck, "SET", 1, 110),
		"range from 110,000 to 190,000":        loadOf(Holdfast, "SET", 16, 110, 150, 190),
		"range from 70,000 to 150,000":         loadOf(Holdfast, "SET", 16, 70, 150, 150),
		"no master":                            failed,
	} {
		if list := plausible().with(l).caveats("throughput"); strings.Count(list, "|\n| ") != 1 || !strings.Contains(list, want) {
			t.Errorf("got %q, want %q", list, want)
		}
	}
}

func TestShortRunsAreRefused(t *testing.T) {
	t.Parallel()
	for _, run := range []Run{{Scale: 1, Seconds: 9, Rounds: 3}, {Scale: 1, Seconds: 10, Rounds: 2}} {
		if run.CheckLength("throughput") == nil {
			t.Errorf("%+v was accepted", run)
		}
	}
}

// Poor results are published with their problems, and remain in the history after a better run.
// Saving a section keeps the other sections and the prose.
func TestEveryRunIsPublished(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	for _, dir := range []string{resultsDir, "docs/images"} {
		os.MkdirAll(filepath.Join(root, dir), 0o700)
	}
	const end = " -->\n<!-- end of bench -->\nprose\n"
	for _, name := range []string{"README.md", "docs/performance.md"} {
		os.WriteFile(filepath.Join(root, name), []byte("<!-- bench: sessions"+end+"<!-- bench: throughput"+end+"<!-- bench: partition"+end+"<!-- bench: partition.svg"+end), 0o600)
	}
	readme := func() string {
		text, _ := os.ReadFile(filepath.Join(root, "README.md"))
		return string(text)
	}
	save := func(section string, run Run, r Results) {
		r.Runs = map[string]Run{section: run}
		if err := Save(root, section, r); err != nil {
			t.Fatal(err)
		}
	}

	save("partition", Run{}, Results{Partition: []Partition{{"b", 1000, 8}}})
	expect(t, readme(), "Not measured yet.", "](docs/images/partition.svg)")

	save("sessions", Run{}, Results{Sessions: []Percentiles{{Name: "all writes", Commands: 7}}, SessionFailures: []string{"too slow"}})
	save("throughput", Run{Baseline: redis}, plausible().with(loadOf(Holdfast, "HSET", 1, 99, 99, 99)))
	expect(t, readme(), "| all writes | 7 |", "| too slow", "| HSET | 99.0 ", "| Holdfast, SET: far slower than HSET")

	save("throughput", Run{Baseline: redis}, plausible())
	save("partition", Run{Aborted: "no master"}, Results{})
	expect(t, readme(), "| HSET | 46.0 (44.0–50.0) |", "\nprose\n", "| b | 1,000 | 8 |")

	history, _ := os.ReadFile(filepath.Join(root, historyFile))
	expect(t, string(history), `"per_second":99000`, `"aborted":"no master"`)
}

// Each target refers to its own baseline, and a scenario that has failed meets none.
func TestPageViewTargets(t *testing.T) {
	t.Parallel()
	views := func(name string, write, view int64) Views {
		return Views{
			Scenario: name, Label: Holdfast + ", " + name, Millis: 10_000, Rate: 10, Users: 300, Count: 100, Renewals: 90,
			Write: Latency{P50: write, P99: 2 * write, Max: 3 * write},
			View:  Latency{P50: view, P99: 2 * view, Max: 3 * view},
		}
	}
	touch, backup := views("touch-30s", 100, 450), views("backup", 5000, 6000)
	touch.Skipped = new(63)
	backup.Problem = "the master changed"

	r := Results{Runs: map[string]Run{"views": {}}, Views: []Views{
		views("redis", 100, 300), views("idle", 4000, 4200), views("pool", 4400, 6400), views("shared", 6000, 6400),
		touch, views("quiet", 5000, 6000), backup,
		{Scenario: "load", LoadedBytes: 1e9, Millis: 20_000},
	}}
	expect(t, r.Tables(),
		"| 0.10 / 0.20 | **0.45 / 0.90** | 1.35 | 100 in 10 s | 30 s | 70% |",
		"| median page view, pool | 1.60 W | at most 1.5 | **no** |",
		"| median page view, shared | 1.60 W | at most 1.7 | yes |",
		"| median page view, touch-30s | 1.50 × Redis | at most 2 | yes |",
		"| p99 of the slower command, shared | 3.00 W | at most 2.5 | **no** |",
		"| write p99, backup | 1.00 × quiet | at most 1.5 | **no** |",
		"| 50.0 MB/s | at least 40 | yes |",
		"| Holdfast, backup: the master changed")
	if r.Failure() == nil {
		t.Error("the failed scenario does not fail the run")
	}

	const inflated = "Holdfast, idle: writes were slower than under load"
	if strings.Contains(r.Tables(), inflated) {
		t.Error("a plausible baseline is reported")
	}
	r.Views[1] = views("idle", 9000, 9200)
	expect(t, r.Tables(), inflated)
}

func expect(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("missing %q in\n%s", want, text)
		}
	}
}

// Figures are medians, ratios refer to the same workload, and the charts are well formed.
func TestTablesAndCharts(t *testing.T) {
	t.Parallel()
	r, half := plausible(), loadOf(Holdfast, "SET", 1, 20)
	half.Offered = 20_000
	r.Latency = []Load{loadOf(Holdfast, "SET", 1, 40), half}
	r.Growth = []Growth{{"a", "grows", [2]int{1000, 4000}, [2]int{}}, {"a", "grows in both", [2]int{1000, 4000}, [2]int{1000, 2000}}}
	mib := func(busy, idle int64) Resident { return Resident{busy << 20, idle << 20} }
	r.Memory = []Memory{{"strings", 100, 5, mib(3, 2), mib(2, 2)}, {"strings", 2500, 7, mib(4, 3), mib(4, 4)}}
	r.Failover = []Failover{{Holdfast, []int64{900, 100, 200}}, {redis, []int64{2000}}}
	r.Partition = []Partition{{Holdfast, 10, 0}, {redis, 10, 3}}
	for _, name := range []string{"latency", "growth", "memory", "failover", "partition"} {
		r.Runs[name] = r.Runs["throughput"]
	}
	expect(t, r.Tables()+r.summary(),
		"| SET | 40.0 (35.0–46.0) | 80.0 (70.0–85.0) | 90.0 (88.0–92.0) | **0.50** |", "| 50.0 (50.0–50.0) | **3.00** |",
		"| 30.0 (30.0–30.0), 1.5 µs | **0.75** |", "the p99 is **2.5 times** the median", "In 1 of 2 cases", "| `grows` after `a` | 1.0 → 4.0 | – |",
		"| 100 B | **1.50** / 1.00 (2 MiB) |", "| Holdfast | 0.20 s | 0.10 s to 0.90 s |",
		"executes **2.0 times** as many", "executes **0.50 times** as many, and 0.75 times", "7 sessions of 2.5 kB | 4 MiB |")
	for name, c := range r.generate().charts {
		c.title += " <&>"
		svg := c.svg()
		if err := xml.Unmarshal([]byte(svg), new(struct{})); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, bad := range []string{"NaN", "Inf", "%!", `width="-`} {
			if strings.Contains(svg, bad) {
				t.Errorf("%s contains %q", name, bad)
			}
		}
	}
}
