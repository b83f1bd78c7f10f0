package monitor

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/redis/latency"
)

// Timings holds the latency histograms. It also reports long durations as LATENCY events.
type Timings struct {
	delays                 *latency.Events
	fsync, round, snapshot prometheus.Histogram
}

// NewTimings returns a Timings with empty histograms. Observations are also reported to delays.
func NewTimings(delays *latency.Events) *Timings {
	return &Timings{
		delays: delays,
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_fsync_seconds",
			Help:    "Duration of appends to this node's log, including fsync.",
			Buckets: prometheus.ExponentialBuckets(20e-6, 2, 18), // 20 µs to 2.6 s
		}),
		round: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_probe_round_seconds",
			Help:    "Duration of successful leadership checks (probe rounds).",
			Buckets: prometheus.ExponentialBuckets(20e-6, 2, 16), // 20 µs to 0.65 s
		}),
		snapshot: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_snapshot_seconds",
			Help:    "Duration of snapshots taken by this node.",
			Buckets: prometheus.ExponentialBuckets(1e-3, 4, 10), // 1 ms to 262 s
		}),
	}
}

// Observe returns callbacks that feed the histograms. The snapshot callback also calls onSnapshot.
func (t *Timings) Observe(onSnapshot func(took time.Duration, err error)) raftnode.Observe {
	return raftnode.Observe{
		StoreLogs: func(d time.Duration) {
			t.fsync.Observe(d.Seconds())
			t.delays.Record(latency.EventLogSync, d)
		},
		Round: func(d time.Duration) {
			t.round.Observe(d.Seconds())
			t.delays.Record(latency.EventConfirmation, d)
		},
		Snapshot: func(took time.Duration, err error) {
			if err == nil {
				t.snapshot.Observe(took.Seconds())
				t.delays.Record(latency.EventSnapshot, took)
			}
			onSnapshot(took, err)
		},
	}
}

func (t *Timings) collectors() []prometheus.Collector {
	return []prometheus.Collector{t.fsync, t.round, t.snapshot}
}
