// Package metrics exports the state of a node to Prometheus.
package metrics

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/exporter"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/ha/digestcheck"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// sample holds the values for one scrape.
type sample struct {
	m        *monitor.Monitor
	cfg      *monitor.Config
	role     topology.Role
	view     raftnode.View
	raft     raftnode.Stats
	fsm      raftfsm.Stats
	applied  uint64
	proposer raftfsm.ProposerStats
	store    store.Stats
	sentinel activity.Stats
	saves    nodeapi.SaveStatus
	steering raftfsm.Steering
	digests  digestcheck.Stats
	relay    forward.RelayStats
	sharding *status.Sharding
}

func newSample(m *monitor.Monitor) *sample {
	cfg := m.Config()
	return &sample{
		m:        m,
		cfg:      cfg,
		role:     cfg.Roles.Role(),
		view:     cfg.Raft.View(),
		raft:     cfg.Raft.Stats(),
		fsm:      cfg.FSM.Stats(),
		applied:  cfg.FSM.Applied(),
		proposer: cfg.Proposer.Stats(),
		store:    m.StoreStats(),
		sentinel: cfg.Sentinel.Stats(),
		saves:    cfg.Saves(),
		steering: cfg.FSM.Steering(),
		digests:  cfg.Digests.Stats(),
		relay:    cfg.Relay.Stats(),
		sharding: m.Sharding(),
	}
}

func (s *sample) uptime() float64 { return (s.cfg.Clock.Boot() - s.cfg.Started).Seconds() }

func (s *sample) skew() float64 {
	if !s.cfg.FSM.TimeKnown() {
		return 0
	}
	return (clock.WallMinusBoot(s.cfg.Clock) - s.cfg.FSM.ClusterClock()).Seconds()
}

func (s *sample) standbyLag() float64 {
	switch p := s.m.Primacy(); {
	case p != nil && p.Behind != nil:
		return float64(*p.Behind) / 1000
	case s.cfg.Store.Primacy().Replicating():
		return -1
	default:
		return 0
	}
}

func (s *sample) fenced() bool {
	state := s.cfg.Store.Primacy()
	return !state.IsPrimary() && !state.Replicating()
}

func (s *sample) findings() float64 {
	if p := s.m.Primacy(); p != nil {
		return float64(len(p.Findings))
	}
	return 0
}

type metric struct {
	name, help string
	kind       prometheus.ValueType
	value      func(s *sample) float64
}

// family is a metric with labels: a counter if its name ends in "_total", and otherwise a gauge.
// Label values never come from unprivileged clients.
type family struct {
	name, help string
	labels     []string
	values     func(s *sample, send func(v float64, labels ...string))
}

const (
	gauge   = prometheus.GaugeValue
	counter = prometheus.CounterValue
)

type collector struct {
	monitor *monitor.Monitor
	// Descriptors for the package-level metrics and families lists, one per element.
	metrics, families []*prometheus.Desc
}

var _ prometheus.Collector = (*collector)(nil)

func newCollector(m *monitor.Monitor) *collector {
	c := &collector{monitor: m}
	for i := range metrics {
		c.metrics = append(c.metrics, prometheus.NewDesc(metrics[i].name, metrics[i].help, nil, nil))
	}
	for i := range families {
		f := &families[i]
		c.families = append(c.families, prometheus.NewDesc(f.name, f.help, f.labels, nil))
	}
	return c
}

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range slices.Concat(c.metrics, c.families) {
		ch <- d
	}
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	s := newSample(c.monitor)
	for i := range metrics {
		m := &metrics[i]
		ch <- prometheus.MustNewConstMetric(c.metrics[i], m.kind, m.value(s))
	}
	for i := range families {
		kind := gauge
		if strings.HasSuffix(families[i].name, "_total") {
			kind = counter
		}
		families[i].values(s, func(v float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(c.families[i], kind, v, labels...)
		})
	}
}

// Registry returns a new Prometheus registry with all of the node's metrics.
func Registry(m *monitor.Monitor, t Timings) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(t.collectors...)
	r.MustRegister(
		newCollector(m),
		exporter.New(m.Config().Data.Reporter()),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return r
}

// Describe sends the descriptors of all metrics except those of the Go runtime and the process. It
// does not require a running node.
func Describe(ch chan<- *prometheus.Desc) {
	newCollector(nil).Describe(ch)
	exporter.New(nil).Describe(ch)
	for _, c := range NewTimings().collectors {
		c.Describe(ch)
	}
}
