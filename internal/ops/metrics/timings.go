package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/raftfsm"
)

// Timings holds the latency histograms. It is safe for concurrent use.
type Timings struct {
	collectors []prometheus.Collector
	byName     map[string]prometheus.Observer
}

// NewTimings returns a Timings with empty histograms.
func NewTimings() Timings {
	stages := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "holdfast_write_stage_seconds",
		Help: "Time that log entries spend in each stage of a write. On the master, an entry passes through queue, replication and apply. " +
			"The sync stage appends it to this node's log, including fsync, during replication.",
		Buckets: prometheus.ExponentialBuckets(20e-6, 2, 18), // 20 µs to 2.6 s
	}, []string{"stage"})
	rounds := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "holdfast_probe_round_seconds",
		Help:    "Duration of successful leadership checks (probe rounds).",
		Buckets: prometheus.ExponentialBuckets(20e-6, 2, 16), // 20 µs to 0.65 s
	})
	snapshots := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "holdfast_snapshot_seconds",
		Help:    "Duration of snapshots taken by this node.",
		Buckets: prometheus.ExponentialBuckets(1e-3, 4, 10), // 1 ms to 262 s
	})
	byName := map[string]prometheus.Observer{
		latency.EventLogSync: stages.WithLabelValues("sync"), latency.EventConfirmation: rounds, latency.EventSnapshot: snapshots,
	}
	for _, stage := range []string{raftfsm.StageQueue, raftfsm.StageReplication, raftfsm.StageApply} {
		byName[stage] = stages.WithLabelValues(stage)
	}
	return Timings{[]prometheus.Collector{stages, rounds, snapshots}, byName}
}

// Observe records the duration of a LATENCY event or of one of the Proposer's stages.
func (t Timings) Observe(name string, took time.Duration) { t.byName[name].Observe(took.Seconds()) }
