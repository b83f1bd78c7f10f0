package monitor

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/respserver"
)

// timings are the histograms of the node's waits. Long ones are noted as delays, too.
type Timings struct {
	delays                 *latency.Events
	fsync, round, snapshot prometheus.Histogram
}

func NewTimings(delays *latency.Events) *Timings {
	return &Timings{
		delays: delays,
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_fsync_seconds",
			Help:    "Appends to the log of this node, fsync included.",
			Buckets: prometheus.ExponentialBuckets(20e-6, 2, 18), // 20 µs to 2.6 s
		}),
		round: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_probe_round_seconds",
			Help:    "Rounds that confirmed this node as master.",
			Buckets: prometheus.ExponentialBuckets(20e-6, 2, 16), // 20 µs to 0.65 s
		}),
		snapshot: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_snapshot_seconds",
			Help:    "Snapshots this node has made.",
			Buckets: prometheus.ExponentialBuckets(1e-3, 4, 10), // 1 ms to 262 s
		}),
	}
}

// observe returns callbacks that feed the histograms. made is called after each snapshot, too.
func (t *Timings) Observe(made func(took time.Duration, err error)) cluster.Observe {
	return cluster.Observe{
		StoreLogs: func(d time.Duration) {
			t.fsync.Observe(d.Seconds())
			t.delays.Note(respserver.DelayLog, d)
		},
		Round: func(d time.Duration) {
			t.round.Observe(d.Seconds())
			t.delays.Note(respserver.DelayConfirm, d)
		},
		Snapshot: func(took time.Duration, err error) {
			if err == nil {
				t.snapshot.Observe(took.Seconds())
				t.delays.Note(respserver.DelaySnapshot, took)
			}
			made(took, err)
		},
	}
}

func (t *Timings) collectors() []prometheus.Collector {
	return []prometheus.Collector{t.fsync, t.round, t.snapshot}
}
