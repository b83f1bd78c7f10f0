package deploy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

var (
	rulesFile     = harness.RepoPath("deploy/prometheus/rules.yaml")
	dashboardFile = harness.RepoPath("deploy/grafana/holdfast.json")
)

// Each alert has a test case in which it fires and one in which it does not.
func TestAlertRules(t *testing.T) {
	t.Parallel()
	testkit.Need(t, "promtool")
	tests := filepath.Join(filepath.Dir(rulesFile), "rules_test.yaml")
	shell(t, "promtool", "test", "rules", tests)
	for _, config := range []string{"prometheus/prometheus.yaml", "cloudwatch/prometheus.yaml"} {
		shell(t, "promtool", "check", "config", harness.RepoPath("deploy/"+config))
	}
	rules, cases := readText(t, rulesFile), readText(t, tests)
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	if len(alerts) == 0 {
		t.Fatal("no alerts found")
	}
	for _, a := range alerts {
		if !strings.Contains(cases, "alertname: "+a[1]+", exp_alerts: []}") || !strings.Contains(cases, "alertname: "+a[1]+"\n") {
			t.Errorf("%s lacks a firing or a non-firing test case", a[1])
		}
	}
}

func readText(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// monitor is a Prometheus server configured with the files in deploy/prometheus.
type monitor struct{ url string }

// startPrometheus starts a Prometheus server that scrapes c.
func startPrometheus(t testing.TB, c *testkit.Cluster) monitor {
	t.Helper()
	dir, addr := t.TempDir(), testkit.Loopback(testkit.Ports(t))
	config := readText(t, filepath.Join(filepath.Dir(rulesFile), "prometheus.yaml"))
	changes := []string{"scrape_interval: 15s", "scrape_interval: 1s", "rule_files:", "global: {evaluation_interval: 1s}\nrule_files:"}
	for i, n := range c.Nodes {
		changes = append(changes, fmt.Sprintf("10.0.0.%d:9121", i+1), strings.TrimPrefix(n.MetricsURL(), "http://"))
	}
	for i := 0; i < len(changes); i += 2 {
		if strings.Count(config, changes[i]) != 1 {
			t.Fatalf("prometheus.yaml must contain %s exactly once:\n%s", changes[i], config)
		}
	}
	for name, text := range map[string]string{"prometheus.yaml": strings.NewReplacer(changes...).Replace(config), "rules.yaml": readText(t, rulesFile)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	testkit.NewProcess(t, testkit.Command{Name: "prometheus", Path: "prometheus", Dir: dir, Args: []string{
		"--config.file=" + filepath.Join(dir, "prometheus.yaml"), "--storage.tsdb.path=" + filepath.Join(dir, "data"), "--web.listen-address=" + addr,
	}}).Start()
	return monitor{"http://" + addr}
}

// get calls the Prometheus HTTP API and decodes the response into data.
func (m monitor) get(t testing.TB, path string, data any) error {
	t.Helper()
	status, text, err := harness.HTTPGet(t.Context(), m.url+"/api/v1/"+path)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("%s returned %d %s", path, status, text)
	}
	return json.Unmarshal([]byte(text), &struct{ Data any }{data})
}

// query returns an error unless expr has a result.
func (m monitor) query(t testing.TB, expr string) error {
	t.Helper()
	var found struct{ Result []any }
	if err := m.get(t, "query?query="+url.QueryEscape(expr), &found); err != nil {
		return err
	}
	return testkit.Check(len(found.Result) > 0, "%s has no result", expr)
}

// alert returns an error unless the named alert is pending or firing.
func (m monitor) alert(t testing.TB, name, peer string) error {
	t.Helper()
	var found struct {
		Alerts []struct{ Labels map[string]string }
	}
	if err := m.get(t, "alerts", &found); err != nil {
		return err
	}
	for _, a := range found.Alerts {
		if a.Labels["alertname"] == name && a.Labels["peer"] == peer {
			return nil
		}
	}
	return fmt.Errorf("alert %s is not active: %v", name, found.Alerts)
}

// Prometheus scrapes real nodes using the files in deploy/prometheus. Every dashboard query has a
// result, every metric used by a rule exists, and a dead master raises an alert.
func TestPrometheusScrapesCluster(t *testing.T) {
	t.Parallel()
	testkit.Need(t, "prometheus")
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Args: []string{
		"--backup-to", t.TempDir(), "--session-policy", "web PREFIX sess: OWNER @json/user TOMBSTONE 60",
	}})
	m := startPrometheus(t, c)
	stop, clients := make(chan struct{}), testkit.MustDial(t, c.Nodes[c.WaitMaster(harness.Timeout)].Addr())
	trafficErr := make(chan error, 1)
	go func() { trafficErr <- traffic(clients, stop) }()

	const timeout = 30 * time.Second
	for _, expr := range dashboardQueries(t) {
		testkit.Eventually(t, timeout, "the query has a result", func() error { return m.query(t, expr) })
	}
	var metrics struct {
		Groups []struct {
			Rules []struct{ Query, Name string }
		}
	}
	if err := m.get(t, "rules", &metrics); err != nil || len(metrics.Groups) == 0 {
		t.Fatalf("%+v, %v", metrics, err)
	}
	for _, r := range metrics.Groups[0].Rules {
		for _, name := range regexp.MustCompile(`\b(redis|holdfast)_\w+`).FindAllString(strings.ReplaceAll(r.Query, "holdfast_version", ""), -1) {
			if name != "holdfast_certificate_expiry_seconds" && !strings.HasPrefix(name, "holdfast_shard_") { // only with TLS or shards
				testkit.Eventually(t, timeout, r.Name+"'s metrics exist", func() error { return m.query(t, name) })
			}
		}
	}
	for _, name := range alarmMetrics(t) {
		testkit.Eventually(t, timeout, "the metrics for the CloudWatch alarms exist", func() error { return m.query(t, name) })
	}
	close(stop)
	if err := <-trafficErr; err != nil {
		t.Error(err)
	}

	dead := c.Nodes[c.WaitMaster(harness.Timeout)]
	dead.Kill9()
	testkit.Eventually(t, timeout, "an alert for the dead master", func() error { return m.alert(t, "HoldfastNodeDown", dead.ID) })
	testkit.Eventually(t, timeout, "an alert for the lost redundancy", func() error { return m.alert(t, "HoldfastQuorumAtRisk", "") })
}

// alarmMetrics returns the metrics that the CloudWatch alarms use, and checks that the agent
// collects them.
func alarmMetrics(t testing.TB) (list []string) {
	t.Helper()
	dir := harness.RepoPath("deploy/cloudwatch") + "/"
	var agent struct {
		Logs struct {
			Collected struct {
				Prometheus struct {
					Processor struct {
						Declarations []struct {
							Selectors []string `json:"metric_selectors"`
						} `json:"metric_declaration"`
					} `json:"emf_processor"`
				}
			} `json:"metrics_collected"`
		}
	}
	if err := json.Unmarshal([]byte(readText(t, dir+"agent.json")), &agent); err != nil {
		t.Fatal(err)
	}
	selected := agent.Logs.Collected.Prometheus.Processor.Declarations[0].Selectors
	for _, m := range regexp.MustCompile(`MetricName: (\w+)`).FindAllStringSubmatch(readText(t, dir+"alarms.yaml"), -1) {
		if !slices.ContainsFunc(selected, func(s string) bool { return regexp.MustCompile(s).MatchString(m[1]) }) {
			t.Errorf("the agent does not collect %s", m[1])
		}
		list = append(list, m[1])
	}
	if len(list) == 0 {
		t.Error("no alarms found")
	}
	return list
}

// traffic sends commands until stop is closed. The INCR fails on purpose.
func traffic(c *testkit.Client, stop chan struct{}) error {
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-stop:
			return nil
		case <-ticker.C:
		}
		if _, err := c.Pipeline([]string{"SET", "session:1", "x", "EX", "1000"}, []string{"GET", "session:1"}, []string{"INCR", "session:1"}); err != nil {
			return err
		}
	}
}

// dashboardQueries returns the dashboard's queries as Grafana would send them.
func dashboardQueries(t testing.TB) (list []string) {
	t.Helper()
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(readText(t, dashboardFile)), &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			list = append(list, strings.NewReplacer("$job", "holdfast", "$__rate_interval", "10s").Replace(target.Expr))
		}
	}
	if len(list) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return list
}
