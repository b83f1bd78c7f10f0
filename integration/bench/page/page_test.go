package page

import (
	"encoding/xml"
	"flag"
	"os"
	"path/filepath"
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

func TestChartsAreWellFormed(t *testing.T) {
	t.Parallel()
	r, err := load(repository)
	if err != nil || len(r.generate().charts) == 0 {
		t.Fatalf("no charts: %v", err)
	}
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

// Saving a section updates its tables and its chart, and keeps the other sections and the prose.
func TestSaveReplacesOneSection(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	for _, dir := range []string{resultsDir, "docs/images"} {
		os.MkdirAll(filepath.Join(root, dir), 0o700)
	}
	write := func(name, text string) { os.WriteFile(filepath.Join(root, name), []byte(text), 0o600) }
	save := func(section string, r Results) error {
		r.Runs = map[string]Run{section: {Scale: 1}}
		return Save(root, section, r)
	}
	write("README.md", "")
	write("docs/choosing.md", "")
	write("docs/performance.md", "<!-- bench: failover -->\n<!-- end of bench -->\nprose\n<!-- bench: partition -->\n<!-- end of bench -->\n")
	if err := save("failover", Results{Failover: []Failover{{"a", []int64{900, 100, 200}}}}); err != nil {
		t.Fatal(err)
	}
	for _, lost := range []int{7, 8} {
		if err := save("partition", Results{Partition: []Partition{{"b", 1000, lost}}}); err != nil {
			t.Fatal(err)
		}
	}
	text, _ := os.ReadFile(filepath.Join(root, "docs/performance.md"))
	svg, _ := os.ReadFile(filepath.Join(root, "docs/images/partition.svg"))
	expect(t, string(text)+string(svg), "| a | 0.20 s | 0.10 s | 0.90 s |", "\nprose\n", "| b | 1,000 | 8 |", ">8 of 1,000<")
	if strings.Contains(string(text), "| 7 |") {
		t.Errorf("the old results remain in\n%s", text)
	}
}

func expect(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("missing %q in\n%s", want, text)
		}
	}
}

// A ratio refers to the baseline's result for the same workload. Problems and reduced sizes are
// disclosed.
func TestRatiosReferToBaseline(t *testing.T) {
	t.Parallel()
	row := func(system string, pipeline, perSecond int, problem string) Throughput {
		return Throughput{System: system, Command: "SET", Pipeline: pipeline, PerSecond: perSecond, Rounds: []int{perSecond}, Problem: problem}
	}
	r := Results{
		Runs: map[string]Run{"throughput": {Baseline: "old", Scale: 1}, "memory": {Baseline: "old", Scale: 0.5}},
		Throughput: []Throughput{
			row(Holdfast, 1, 1000, ""), row("new", 1, 8000, ""), row("old", 1, 4000, ""),
			row(Holdfast, 16, 9000, "dropped a client"), row("old", 16, 6000, ""),
		},
		Memory: []Memory{{Holdfast, "keys", 5, 3 << 20, 0}, {"old", "keys", 5, 2 << 20, 0}},
	}
	expect(t, r.Tables(), "| SET | 1,000 (0.25) | 8,000 (2.00) | 4,000 |", "| SET, pipeline 16 | 9,000 (1.50) | – | 6,000 |",
		"Holdfast, SET, pipeline 16: dropped a client.", "| 5 keys | 3 MiB (1.50) | 2 MiB |\n\nPROVISIONAL")
}

// Memory counts as released only once it stays below the threshold, and growth ignores the first
// cycle.
func TestTimelineVerdicts(t *testing.T) {
	t.Parallel()
	timeline := func(system string, mebibytes ...int64) Timeline {
		line := Timeline{System: system}
		for i, n := range mebibytes {
			line.Samples = append(line.Samples, Sample{Millis: int64(i) * 1000, Resident: n << 20})
		}
		return line
	}
	r := Results{
		Runs:   map[string]Run{"expiry": {}, "churn": {}},
		Expiry: []Timeline{timeline("a", 90, 100, 20, 40, 25, 10), timeline("b", 100, 30)},
		Churn:  []Timeline{timeline("a", 10, 100, 100, 100, 100, 102), timeline("b", 100, 100, 105, 110, 115, 120)},
	}
	expect(t, r.Tables(), "| a | 0 | 100 MiB | 10 MiB | 10% | 4 s |", "| b | 0 | 100 MiB | 30 MiB | 30% | – |", "| +2.0%, not growing | +20.0%, growing |")
}
