package full

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast/holdfast/internal/ops/metrics"
	"github.com/holdfast/holdfast/internal/testkit"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the generated documents")

var descText = regexp.MustCompile(`fqName: "([^"]+)", help: "([^"]*)".*variableLabels: \{([^}]*)\}`)

// describeMetrics returns the labels and help text of each metric, by name.
func describeMetrics(t testing.TB) map[string][2]string {
	t.Helper()
	descs := make(chan *prometheus.Desc, 1000)
	metrics.Describe(descs)
	close(descs)
	all := map[string][2]string{}
	for d := range descs {
		m := descText.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("cannot parse %s", d)
		}
		if _, twice := all[m[1]]; twice {
			t.Errorf("%s is described twice", m[1])
		}
		all[m[1]] = [2]string{strings.ReplaceAll(strings.Trim(m[3], "{}"), ",", ", "), m[2]}
	}
	return all
}

// kindOf infers a metric's type from its name. TestMetricsPort verifies the result.
func kindOf(name string) string {
	switch {
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case slices.Contains([]string{"holdfast_write_stage_seconds", "holdfast_probe_round_seconds", "holdfast_snapshot_seconds", "redis_commands_latencies_usec"}, name):
		return "histogram"
	}
	return "gauge"
}

// docs/reference/metrics.md matches the collectors.
func TestMetricsDocumentIsGenerated(t *testing.T) {
	all := describeMetrics(t)
	var b bytes.Buffer
	b.WriteString("# Metrics\n\nGenerated from the collectors by `make docs`; do not edit.\n\n" +
		"These metrics are served at /metrics on `metrics-port`, along with the Go runtime (`go_…`) and process (`process_…`) metrics. " +
		"Names and labels of `redis_` metrics match redis_exporter, so its dashboards and alerts work. " +
		"Metrics specific to Holdfast start with `holdfast_`. Label values are command names, error codes, databases and node IDs, so clients cannot create new ones.\n\n" +
		"| metric | type | labels | meaning |\n| --- | --- | --- | --- |\n")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", name, kindOf(name), all[name][0], strings.ReplaceAll(all[name][1], "|", `\|`))
	}
	testkit.CheckDocument(t, "reference/metrics.md", b.String(), *rewrite)
}
