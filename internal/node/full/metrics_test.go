package full

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

func (m *member) httpGet(path string) (status int, body string) {
	m.tb.Helper()
	ctx, cancel := context.WithTimeout(m.tb.Context(), soon)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+testkit.Loopback(m.cfg.MetricsPort)+path, http.NoBody)
	if err != nil {
		m.tb.Fatal(err)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := client.Do(req)
	if err != nil {
		m.tb.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		m.tb.Fatal(err)
	}
	return r.StatusCode, string(text)
}

// scrape returns the node's metrics by family name.
func (m *member) scrape() map[string]*dto.MetricFamily {
	m.tb.Helper()
	status, text := m.httpGet("/metrics")
	if status != http.StatusOK {
		m.tb.Fatalf("/metrics returned %d: %s", status, text)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		m.tb.Fatal(err)
	}
	return families
}

// find returns the value of the metric with the given label values. They must be listed in the same
// order as in the /metrics output.
func find(page map[string]*dto.MetricFamily, name string, labels ...string) (float64, error) {
	for _, m := range page[name].GetMetric() {
		var got []string
		for _, l := range m.GetLabel() {
			got = append(got, l.GetValue())
		}
		if len(labels) == 0 || slices.Equal(got, labels) {
			return m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount()), nil
		}
	}
	return 0, fmt.Errorf("there is no %s with labels %q: %v", name, labels, page[name])
}

// mustFind is like find, but fails the test if the metric is missing.
func mustFind(tb testing.TB, page map[string]*dto.MetricFamily, name string, labels ...string) float64 {
	tb.Helper()
	got, err := find(page, name, labels...)
	if err != nil {
		tb.Error(err)
	}
	return got
}

// onlyOn lists the metrics that are present only for one role or with one feature enabled.
var onlyOn = map[string]string{
	"holdfast_certificate_expiry_seconds": "TLS", "holdfast_backup_age_seconds": "backup-to", "holdfast_backup_gap_seconds": "backup-to",
	"holdfast_backup_restorable_timestamp_seconds": "backup-to", "holdfast_backup_alarm": "backup-to",
	"holdfast_shards": "sharded", "holdfast_shard_slots": "sharded", "holdfast_shard_unserved_slots": "sharded", "holdfast_shard_problem": "sharded",
	"redis_slave_info": "slave", "redis_master_link_up": "slave", "redis_master_last_io_seconds_ago": "slave",
	"redis_connected_slave_offset_bytes": "master", "redis_connected_slave_lag_seconds": "master",
}

// The checks share a cluster. The last one changes the counters that the second one expects.
func TestMetricsPort(t *testing.T) {
	t.Parallel()
	// Without leases, holdfast_lease_invalid is always present, even on the master.
	all := trio(t, nil, "read-mode", "quorum", "session-policy", "web PREFIX sess: OWNER @json/user TOMBSTONE 60")
	master := waitMaster(t, all...)
	testHealthEndpoints(t, all, master)
	testMetricValues(t, all, master)
	testMetricsPage(t, all, master)
}

// A running node exposes exactly the metrics in docs/reference/metrics.md, with the documented
// labels and types, including the names that redis_exporter dashboards use.
func testMetricsPage(t *testing.T, all []*member, master *member) {
	t.Helper()
	for _, m := range all {
		c := m.dial()
		for _, args := range [][]string{{"SET", "k", "v", "EX", "100"}, {"GET", "k"}, {"GET", "none"}, {"NOSUCH"}, {"GET"}} {
			_, _ = c.Do(args...) // some of these commands are meant to fail
		}
		c.MustDo(t, "CONFIG", "SET", "latency-monitor-threshold", "1")
		for len(c.MustDo(t, "LATENCY", "LATEST").Elems) == 0 {
			c.MustDo(t, "SAVE") // repeat until a SAVE exceeds the 1 ms threshold
		}
	}
	list := describeMetrics(t)
	for _, m := range all {
		role := "slave"
		if m == master {
			role = "master"
		}
		page := m.scrape()
		for name, desc := range list {
			family := page[name]
			switch {
			case onlyOn[name] != "" && onlyOn[name] != role:
				if family != nil {
					t.Errorf("%s is present on a %s", name, role)
				}
				continue
			case family == nil:
				t.Errorf("%s is missing on the %s", name, role)
				continue
			}
			if got := strings.ToLower(family.GetType().String()); got != kindOf(name) {
				t.Errorf("%s is a %s, want %s", name, got, kindOf(name))
			}
			var labels []string
			for _, l := range family.GetMetric()[0].GetLabel() {
				labels = append(labels, l.GetName())
			}
			want := slices.Sorted(slices.Values(strings.Split(desc[0], ", ")))
			if got := strings.Join(labels, ", "); got != strings.Join(want, ", ") {
				t.Errorf("%s has labels %q, want %q", name, got, want)
			}
			if family.GetHelp() != desc[1] {
				t.Errorf("%s has help %q, want %q", name, family.GetHelp(), desc[1])
			}
		}
		for name := range page {
			_, listed := list[name]
			if !listed && !strings.HasPrefix(name, "go_") && !strings.HasPrefix(name, "process_") {
				t.Errorf("%s is exposed but not documented", name)
			}
		}
	}
}

// checkMetrics returns an error for each metric that does not have the wanted value.
func checkMetrics(page map[string]*dto.MetricFamily, want map[string]float64, labels ...string) error {
	var all []error
	for name, value := range want {
		got, err := find(page, name, labels...)
		all = append(all, err, testkit.Check(got == value, "%s is %v, want %v", name, got, value))
	}
	return errors.Join(all...)
}

// The metrics are correct for a cluster in a known state.
func testMetricValues(t *testing.T, all []*member, master *member) {
	t.Helper()
	c := master.dial()
	for i := range 10 {
		c.MustDo(t, "SET", "k"+itoa(i), "v")
	}
	c.MustDo(t, "EXPIRE", "k0", "1000")
	c.MustDo(t, "GET", "k0")
	page := master.scrape()
	if err := checkMetrics(page, map[string]float64{
		"redis_loading_dump_file": 0, "holdfast_settings_differ": 0, "holdfast_apply_panics_total": 0,
		"holdfast_proposal_indoubt_total": 0, "redis_evicted_keys_total": 0, "redis_keyspace_hits_total": 1,
	}); err != nil {
		t.Error(err)
	}
	if err := checkMetrics(page, map[string]float64{"redis_commands_total": 10}, "set"); err != nil {
		t.Error(err)
	}
	if got := mustFind(t, page, "holdfast_election_timeout_seconds"); got != master.cfg.ElectionTimeout.Seconds() {
		t.Errorf("the election timeout is %v s", got)
	}
	if used, data := mustFind(t, page, "redis_memory_used_bytes"), mustFind(t, page, "redis_memory_used_dataset_bytes"); data <= 0 || used < data {
		t.Errorf("the process uses %v bytes, the data %v", used, data)
	}
	for _, name := range []string{
		"redis_mem_fragmentation_ratio", "redis_memory_used_rss_bytes", "redis_memory_used_peak_bytes", "redis_total_system_memory_bytes", "redis_config_maxclients", "redis_commands_latencies_usec",
		"holdfast_raft_term", "holdfast_raft_elections_won_total", "holdfast_raft_last_index", "holdfast_raft_commit_index", "holdfast_raft_applied_index",
		"holdfast_log_appends_total", "holdfast_log_entries_total", "holdfast_log_bytes_total", "holdfast_log_since_snapshot_bytes",
		"holdfast_probe_rounds_total", "holdfast_probe_rounds_confirmed_total", "holdfast_probe_round_seconds",
		"holdfast_proposals_total", "redis_uptime_in_seconds", "redis_net_input_bytes_total",
		"redis_commands_duration_seconds_total", "redis_cpu_user_seconds_total", "process_open_fds",
	} {
		if got := mustFind(t, page, name); got <= 0 {
			t.Errorf("%s is %v", name, got)
		}
	}
	for _, stage := range []string{"queue", "sync", "replication", "apply"} {
		if got := mustFind(t, page, "holdfast_write_stage_seconds", stage); got < 10 {
			t.Errorf("%v entries passed through the %s stage, want at least 10", got, stage)
		}
	}
	checkCurrentGauges(t, all, master)
}

// checkCurrentGauges checks the gauges that fluctuate. It retries until they have the expected
// values.
func checkCurrentGauges(t testing.TB, all []*member, master *member) {
	t.Helper()
	testkit.Eventually(t, soon, "the master's metrics are correct", func() error {
		page := master.scrape()
		list := []error{
			checkMetrics(page, map[string]float64{
				"redis_up": 1, "redis_connected_slaves": 2, "holdfast_leader": 1, "holdfast_ready": 1, "holdfast_quorum": 1, "holdfast_master_known": 1,
				"holdfast_voters": 3, "holdfast_voters_reachable": 3, "redis_sentinel_masters": 1,
			}),
			checkMetrics(page, map[string]float64{
				"redis_sentinel_master_slaves": 2, "redis_sentinel_master_ok_slaves": 2,
				"redis_sentinel_master_sentinels": 3, "redis_sentinel_master_ok_sentinels": 3,
			}, master.data(), "mymaster"),
			checkMetrics(page, map[string]float64{"redis_sentinel_master_status": 1}, master.data(), "mymaster", "ok"),
			checkMetrics(page, map[string]float64{"redis_sentinel_master_ckquorum_status": 1}, "mymaster", "OK"),
			checkMetrics(page, map[string]float64{"redis_db_keys": 10, "redis_db_keys_expiring": 1}, "db0"),
		}
		for _, m := range others(all, master) {
			age, err := find(page, "holdfast_peer_last_contact_seconds", m.cfg.NodeID)
			list = append(list, err, testkit.Check(age <= 1, "%s was in contact %v s ago", m.cfg.NodeID, age),
				checkMetrics(page, map[string]float64{"holdfast_peer_up": 1}, m.cfg.NodeID))
		}
		skew, err := find(page, "holdfast_clock_skew_seconds")
		return errors.Join(append(list, err, testkit.Check(-1 <= skew && skew <= 1, "clock skew is %v s", skew))...)
	})
	testkit.Eventually(t, soon, "a replica's metrics are correct", func() error {
		page := others(all, master)[0].scrape()
		return errors.Join(
			checkMetrics(page, map[string]float64{"redis_master_link_up": 1, "redis_master_last_io_seconds_ago": 0}, "127.0.0.1", itoa(master.cfg.Port)),
			checkMetrics(page, map[string]float64{"holdfast_leader": 0}),
			checkMetrics(page, map[string]float64{"redis_db_keys": 10}, "db0"),
		)
	})
}

// The health endpoints for load balancers reflect each node's role.
func testHealthEndpoints(t *testing.T, all []*member, master *member) {
	t.Helper()
	for _, m := range all {
		for path, want := range map[string]int{"/healthz": 200, "/readyz": 200, "/leader": 503, "/nosuch": 404} {
			if path == "/leader" && m == master {
				want = 200
			}
			testkit.Eventually(t, soon, path+" of "+m.cfg.NodeID, func() error {
				got, text := m.httpGet(path)
				return testkit.Check(got == want, "returned %d, %s", got, text)
			})
		}
	}
}

func TestScrapeDoesNotWaitForAScript(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.monitor.Config()
	c.Store.Update(1, 0, func(*store.Tx) {
		c.Requests.Begin()
		defer c.Requests.End()
		m.scrape()
	})
}
