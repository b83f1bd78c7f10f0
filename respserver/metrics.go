package respserver

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast/holdfast/internal/redis/latency"
)

// figures are what the metrics without labels show.
type figures struct {
	stats Stats
	mem   footprint
}

// metric is one figure with the way to read it off a server.
type metric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(s *figures) float64
}

// collector shows a server's figures to Prometheus, under the names that
// redis_exporter gives them where it has one. Labels are names of commands and events, and
// what codeOf returns: no client can put data into one.
type collector struct {
	srv     *Server
	metrics []metric

	calls, seconds, spread, failed, rejected, errors *prometheus.Desc
	delayed, delay                                   *prometheus.Desc
}

var _ prometheus.Collector = (*collector)(nil)

// Collector returns the server's metrics. If there is more than one port, register each with a
// label of its own.
func (s *Server) Collector() prometheus.Collector {
	perCommand := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"cmd"}, nil)
	}
	perEvent := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"event_name"}, nil)
	}
	return &collector{
		srv:      s,
		delayed:  perEvent("redis_latency_spike_last", "When LATENCY has noted an event last, seconds since the epoch."),
		delay:    perEvent("redis_latency_spike_duration_seconds", "How long that took."),
		metrics:  serverMetrics(),
		calls:    perCommand("redis_commands_total", "Commands carried out."),
		seconds:  perCommand("redis_commands_duration_seconds_total", "Time from planning commands to their replies, waiting for the log included; commands carried out together share it."),
		spread:   perCommand("redis_commands_latencies_usec", "The same time by call, microseconds."),
		failed:   perCommand("redis_commands_failed_calls_total", "Commands that were carried out and answered with an error."),
		rejected: perCommand("redis_commands_rejected_calls_total", "Commands that were refused before they were carried out."),
		errors:   prometheus.NewDesc("redis_errors_total", "Error replies by their code.", []string{"err"}, nil),
	}
}

func serverMetrics() []metric {
	gauge := func(name, help string, read func(*figures) float64) metric {
		return metric{prometheus.NewDesc(name, help, nil, nil), prometheus.GaugeValue, read}
	}
	counter := func(name, help string, read func(*figures) float64) metric {
		return metric{prometheus.NewDesc(name, help, nil, nil), prometheus.CounterValue, read}
	}
	return []metric{
		gauge("redis_connected_clients", "Connections.", func(s *figures) float64 { return float64(s.stats.Connected) }),
		gauge("redis_blocked_clients", "Connections blocked by a command that waits.", func(s *figures) float64 { return float64(s.stats.Blocked) }),
		gauge("redis_pubsub_clients", "Connections with subscriptions.", func(s *figures) float64 { return float64(s.stats.PubSub) }),
		gauge("redis_max_clients", "The value of maxclients.", func(s *figures) float64 { return float64(s.stats.MaxClients) }),
		gauge("redis_config_maxclients", "The same.", func(s *figures) float64 { return float64(s.stats.MaxClients) }),
		counter("redis_connections_received_total", "Connections accepted, refused ones included.", func(s *figures) float64 { return float64(s.stats.Received) }),
		counter("redis_rejected_connections_total", "Connections refused by maxclients or protected-mode.", func(s *figures) float64 { return float64(s.stats.Refused) }),
		counter("redis_evicted_clients_total", "Connections closed in favour of others: requests took too much memory, or there were too many clients.",
			func(s *figures) float64 { return float64(s.stats.Closed.Evicted) }),
		counter("redis_commands_processed_total", "Commands carried out.", func(s *figures) float64 { return float64(s.stats.Commands) }),
		counter("redis_net_input_bytes_total", "Bytes received from clients.", func(s *figures) float64 { return float64(s.stats.Net.In) }),
		counter("redis_net_output_bytes_total", "Bytes sent to clients.", func(s *figures) float64 { return float64(s.stats.Net.Out) }),
		counter("redis_keyspace_hits_total", "Keys that reading commands found.", func(s *figures) float64 { return float64(s.stats.Keyspace.Hits) }),
		counter("redis_keyspace_misses_total", "Keys that reading commands did not find.", func(s *figures) float64 { return float64(s.stats.Keyspace.Misses) }),
		gauge("redis_tracking_clients", "Connections with CLIENT TRACKING ON.", func(s *figures) float64 { return float64(s.stats.Tracking.Clients) }),
		gauge("redis_tracking_total_keys", "Keys remembered for connections that track.", func(s *figures) float64 { return float64(s.stats.Tracking.Keys) }),
		gauge("redis_tracking_total_items", "Readers of these keys: a key counts once for each connection.", func(s *figures) float64 { return float64(s.stats.Tracking.Items) }),
		gauge("redis_tracking_total_prefixes", "Prefixes whose changes are broadcast.", func(s *figures) float64 { return float64(s.stats.Tracking.Prefixes) }),
		gauge("redis_slowlog_length", "Entries of SLOWLOG.", func(s *figures) float64 { return float64(s.stats.Slow.Kept) }),
		gauge("redis_slowlog_last_id", "Id of the last entry of SLOWLOG, -1 before the first.", func(s *figures) float64 { return float64(s.stats.Slow.Last) }),
		gauge("redis_last_slow_execution_duration_seconds", "How long the last command in SLOWLOG took.", func(s *figures) float64 { return s.stats.Slow.Took.Seconds() }),
		gauge("redis_memory_used_bytes", "Memory in use, without garbage (used_memory of INFO).", func(s *figures) float64 { return float64(s.mem.used) }),
		gauge("redis_memory_used_peak_bytes", "The most memory that the process has had for this, garbage included.", func(s *figures) float64 { return float64(s.mem.peak) }),
		gauge("redis_memory_used_rss_bytes", "Memory of the process as the kernel counts it.", func(s *figures) float64 { return float64(s.mem.resident) }),
		gauge("redis_memory_used_dataset_bytes", "Memory that keys and values take. This is what maxmemory limits.", func(s *figures) float64 { return float64(s.mem.data) }),
		gauge("redis_memory_max_bytes", "Limit of the memory that keys and values take (maxmemory), 0 for none.", func(s *figures) float64 { return float64(s.mem.limits.Max) }),
		gauge("redis_mem_fragmentation_ratio", "Memory of the process divided by what it has allocated.", func(s *figures) float64 { return s.mem.ratio() }),
		gauge("redis_total_system_memory_bytes", "Memory of the machine.", func(*figures) float64 { return float64(systemMemory()) }),
		gauge("holdfast_client_output_pending_bytes", "Bytes that wait for slow readers.", func(s *figures) float64 { return float64(s.stats.Buffers.Pending) }),
		counter("holdfast_clients_too_slow_total", "Connections closed because they did not read.", func(s *figures) float64 { return float64(s.stats.Closed.TooSlow) }),
		counter("holdfast_client_panics_total", "Reads that panicked, and connections that ended because of a panic.", func(s *figures) float64 { return float64(s.stats.Panics) }),
	}
}

// Describe sends what can be collected.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range c.metrics {
		ch <- m.desc
	}
	for _, d := range []*prometheus.Desc{c.calls, c.seconds, c.spread, c.failed, c.rejected, c.errors, c.delayed, c.delay} {
		ch <- d
	}
}

// Collect sends the present figures. Commands that were never called are left out.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	now := figures{stats: c.srv.Stats(), mem: c.srv.footprint(c.srv.info())}
	for _, m := range c.metrics {
		ch <- prometheus.MustNewConstMetric(m.desc, m.kind, m.read(&now))
	}
	for _, e := range c.srv.table.sorted {
		n := c.srv.callsOf(e)
		if n.none() {
			continue
		}
		counter := func(d *prometheus.Desc, v float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, v, e.name)
		}
		counter(c.calls, float64(n.calls))
		counter(c.seconds, n.took.Seconds())
		if n.calls > 0 {
			ch <- prometheus.MustNewConstHistogram(c.spread, uint64(n.calls), float64(n.took.Microseconds()), bucketsOf(n.spread), e.name)
		}
		counter(c.failed, float64(n.failed))
		counter(c.rejected, float64(n.rejected))
	}
	for _, e := range c.srv.stats.errors.list() {
		ch <- prometheus.MustNewConstMetric(c.errors, prometheus.CounterValue, float64(e.n), e.code)
	}
	delays := c.srv.cfg.Delays
	for _, name := range delays.Names() {
		if samples, _ := delays.History(name); len(samples) > 0 {
			last := samples[len(samples)-1]
			ch <- prometheus.MustNewConstMetric(c.delayed, prometheus.GaugeValue, float64(last.Second), name)
			ch <- prometheus.MustNewConstMetric(c.delay, prometheus.GaugeValue, last.Took.Seconds(), name)
		}
	}
}

// The bounds of the buckets of a latency histogram: 16 µs, its double, and so on up to 17 s.
const (
	shortestBound = 1 << 14 // ns
	longestBound  = 1 << 34 // ns
)

// bucketsOf counts calls by the microseconds that they took at most. The bounds are among those of LATENCY
// HISTOGRAM, so that redis_exporter shows the same ones; but all of them are there from the first call on.
func bucketsOf(spread *latency.Distribution) map[float64]uint64 {
	buckets := map[float64]uint64{}
	steps, count := spread.Steps(), int64(0)
	for most := time.Duration(shortestBound); most <= longestBound; most *= 2 {
		for len(steps) > 0 && steps[0].Most <= most {
			count, steps = steps[0].Count, steps[1:]
		}
		buckets[float64(boundShown(most).Microseconds())] = uint64(count)
	}
	return buckets
}
