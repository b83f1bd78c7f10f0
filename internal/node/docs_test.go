package node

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

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/exporter"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/testkit"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the generated documents")

// docs/reference/commands.md matches the command tables.
func TestCommandsDocumentIsGenerated(t *testing.T) {
	var b bytes.Buffer
	b.WriteString("# Commands\n\nGenerated from the command tables by `make docs`; do not edit.\n\n" +
		"Replies, error texts and options match Redis 7.2 (redis.io/commands), except that errors truncate long arguments, because applications log them. " +
		"*Route* shows where a command runs: a *read* on the node that receives it, and a *write* on every node through the log. " +
		"A *local* command affects only the connection or the node.\n")
	writeTable(&b, "Data port", tables(t)["data"])
	writeTable(&b, "Sentinel port", tables(t)["sentinel"])
	testkit.CheckDocument(t, "reference/commands.md", b.String(), *rewrite)
}

func writeTable(b *bytes.Buffer, title string, table *command.Table) {
	groups := map[string][]*command.Spec{}
	for s := range table.Each() {
		if s.Do.Route != 0 {
			groups[s.Group] = append(groups[s.Group], s)
		}
	}
	fmt.Fprintf(b, "\n## %s\n", title)
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(b, "\n### %s\n\n| command | arguments | route | complexity | summary |\n| --- | --- | --- | --- | --- |\n", g)
		for _, s := range groups[g] {
			name := strings.ToUpper(strings.ReplaceAll(s.FullName(), "|", " "))
			fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", name, code(s.Syntax), routeNames[s.Do.Route], cell(s.Complexity), cell(s.Summary))
		}
	}
}

// cell escapes text for a Markdown table cell.
func cell(text string) string { return strings.ReplaceAll(text, "|", "\\|") }

// code formats text as code in a table cell.
func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + cell(text) + "`"
}

var routeNames = map[command.Route]string{
	command.RouteRead:       "read",
	command.RouteWrite:      "write",
	command.RouteReplicated: "replicated",
	command.RouteLocal:      "local",
}

var descText = regexp.MustCompile(`fqName: "([^"]+)", help: "([^"]*)".*variableLabels: \{([^}]*)\}`)

// describeMetrics returns the labels and help text of each metric, by name.
func describeMetrics(t testing.TB) map[string][2]string {
	t.Helper()
	descs := make(chan *prometheus.Desc, 1000)
	monitor.Describe(descs)
	exporter.New(nil).Describe(descs)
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

// kindOf infers a metric's type from its name. TestMetricsPage verifies the result.
func kindOf(name string) string {
	switch {
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case slices.Contains([]string{"holdfast_fsync_seconds", "holdfast_probe_round_seconds", "holdfast_snapshot_seconds", "redis_commands_latencies_usec"}, name):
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
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", name, kindOf(name), all[name][0], cell(all[name][1]))
	}
	testkit.CheckDocument(t, "reference/metrics.md", b.String(), *rewrite)
}
