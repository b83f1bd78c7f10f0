package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast/holdfast/internal/redis/latency"
)

// Timings holds the latency histograms, keyed by the name of their LATENCY event.
type Timings map[string]prometheus.Histogram

// NewTimings returns a Timings with empty histograms.
func NewTimings() Timings {
	return Timings{
		latency.EventLogSync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_fsync_seconds",
			Help:    "Duration of appends to this node's log, including fsync.",
			Buckets: prometheus.ExponentialBuckets(20e-6, 2, 18), // 20 µs to 2.6 s
		}),
		latency.EventConfirmation: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_probe_round_seconds",
			Help:    "Duration of successful leadership checks (probe rounds).",
			Buckets: prometheus.ExponentialBuckets(20e-6, 2, 16), // 20 µs to 0.65 s
		}),
		latency.EventSnapshot: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_snapshot_seconds",
			Help:    "Duration of snapshots taken by this node.",
			Buckets: prometheus.ExponentialBuckets(1e-3, 4, 10), // 1 ms to 262 s
		}),
	}
}

// Observe adds a duration to the event's histogram. It is safe for concurrent use.
func (t Timings) Observe(event string, took time.Duration) { t[event].Observe(took.Seconds()) }

func (t Timings) collectors() (list []prometheus.Collector) {
	for _, h := range t {
		list = append(list, h)
	}
	return list
}
