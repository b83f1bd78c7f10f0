package respserver_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/holdfast/holdfast/internal/frontend/exporter"
)

// gather returns a server's metric values, keyed by name or name{label}.
func gather(t *testing.T, r *testServer) map[string]float64 {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	if err := reg.Register(exporter.New(r.Reporter())); err != nil {
		t.Fatal(err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += "{" + l.GetValue() + "}"
			}
			values[name] = value(f.GetType(), m)
			for _, b := range m.GetHistogram().GetBucket() {
				values[fmt.Sprintf("%s{%v}", name, b.GetUpperBound())] = float64(b.GetCumulativeCount())
			}
		}
	}
	return values
}

func value(kind dto.MetricType, m *dto.Metric) float64 {
	switch kind {
	case dto.MetricType_GAUGE:
		return m.GetGauge().GetValue()
	case dto.MetricType_HISTOGRAM:
		return float64(m.GetHistogram().GetSampleCount())
	default:
		return m.GetCounter().GetValue()
	}
}

// Metrics count commands correctly, and only known commands appear as labels.
func TestMetrics(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.send("SET a 1", "SET b x", "GET a", "GET none", "MGET a b c d", "INCR b", "SET a", "NOSUCH x", "CLIENT ID", "GET a b")
	for range 10 {
		p.read()
	}
	p.want("MULTI", "OK")
	p.want("GET a", "QUEUED")
	p.want("EXEC", "[1]")
	got := gather(t, r)
	for name, want := range map[string]float64{
		"redis_commands_total{set}": 2, "redis_commands_total{get}": 3, "redis_commands_total{mget}": 1, "redis_commands_total{incr}": 1,
		"redis_commands_total{exec}": 1, "redis_commands_total{client|id}": 1,
		"redis_commands_failed_calls_total{incr}": 1, "redis_commands_failed_calls_total{get}": 0,
		"redis_keyspace_hits_total": 4, "redis_keyspace_misses_total": 3,
		"redis_connected_clients": 1, "redis_connections_received_total": 1, "redis_rejected_connections_total": 0,
		"redis_errors_total{ERR}": 4, "redis_max_clients": 10000, "redis_config_maxclients": 10000,
		"redis_commands_latencies_usec{get}": 3, "redis_commands_latencies_usec{get}{1.7314086e+07}": 3,
	} {
		if v, ok := got[name]; !ok || v != want {
			t.Errorf("%s = %v, want %v", name, v, want)
		}
	}
	for _, name := range []string{"redis_net_input_bytes_total", "redis_net_output_bytes_total", "redis_commands_duration_seconds_total{set}"} {
		if got[name] <= 0 {
			t.Errorf("%s = %v", name, got[name])
		}
	}
	for name := range got {
		if strings.Contains(strings.ToLower(name), "nosuch") {
			t.Errorf("client input appears in the label of %s", name)
		}
	}
}

func TestRejectedCallsAreCounted(t *testing.T) {
	t.Parallel()
	r := start(t, withPassword)
	r.dial(t).want("GET a", noAuth)
	if got := gather(t, r); got["redis_commands_rejected_calls_total{get}"] != 1 || got["redis_errors_total{NOAUTH}"] != 1 {
		t.Errorf("%v", got)
	}
}

// P7: Script errors can neither break the metrics nor leak data into labels. Custom error codes are
// counted.
func TestScriptsPutNoDataIntoLabels(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	for _, script := range []string{
		`return{err='\255\254\32x'}`, "return{err=KEYS[1]..'\\32is\\32locked'}", "return{err=''}", "return{err=string.rep('A',100000)}", "return{err='LOCKED\\32by\\32another'}",
	} {
		if got := p.do("EVAL " + script + " 1 5ecret"); !strings.HasPrefix(got, "!") {
			t.Errorf("%s returned %s", script, got)
		}
	}
	codes := map[string]float64{}
	for name, v := range gather(t, w.testServer) {
		if code, found := strings.CutPrefix(name, "redis_errors_total"); found {
			codes[code] = v
		}
	}
	if want := map[string]float64{"{ERR}": 4, "{LOCKED}": 1}; !maps.Equal(codes, want) {
		t.Errorf("%v, want %v", codes, want)
	}
}
