package monitor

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
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// sample holds the values for one scrape.
type sample struct {
	m        *Monitor
	role     topology.Role
	view     raftnode.View
	raft     raftnode.Stats
	fsm      raftfsm.Stats
	applied  uint64
	proposer raftfsm.ProposerStats
	store    store.Stats
	sentinel activity.Stats
	saves    nodeapi.SaveStatus
	uptime   float64 // seconds
	wall     float64 // Unix time in seconds
	steering raftfsm.Steering
	digests  digestcheck.Stats
	relay    forward.RelayStats
}

func (m *Monitor) sample() *sample {
	return &sample{
		m:        m,
		role:     m.cfg.Roles.Role(),
		view:     m.cfg.Raft.View(),
		raft:     m.cfg.Raft.Stats(),
		fsm:      m.cfg.FSM.Stats(),
		applied:  m.cfg.FSM.Applied(),
		proposer: m.cfg.Proposer.Stats(),
		store:    m.storeStats().stats,
		sentinel: m.servers.Sentinel.Stats(),
		saves:    m.cfg.Saves(),
		uptime:   (m.cfg.Clock.Boot() - m.cfg.Started).Seconds(),
		wall:     float64(m.cfg.Clock.WallMilli()) / 1000,
		steering: m.cfg.FSM.Steering(),
		digests:  m.cfg.Digests.Stats(),
		relay:    m.cfg.Relay.Stats(),
	}
}

func (s *sample) skew() float64 {
	if !s.m.cfg.FSM.TimeKnown() {
		return 0
	}
	return (clock.WallMinusBoot(s.m.cfg.Clock) - s.m.cfg.FSM.ClusterClock()).Seconds()
}

func (s *sample) standbyLag() float64 {
	switch p := s.m.primacy(); {
	case p != nil && p.Behind != nil:
		return float64(*p.Behind) / 1000
	case s.m.cfg.Store.Primacy().Replicating():
		return -1
	default:
		return 0
	}
}

func (s *sample) fenced() bool {
	state := s.m.cfg.Store.Primacy()
	return !state.Writable() && !state.Replicating()
}

func (s *sample) findings() float64 {
	if p := s.m.primacy(); p != nil {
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
	monitor *Monitor
	// Descriptors for the package-level metrics and families lists, one per element.
	metrics, families []*prometheus.Desc
}

var _ prometheus.Collector = (*collector)(nil)

func newCollector(m *Monitor) *collector {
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
	s := c.monitor.sample()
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
func (m *Monitor) Registry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(m.cfg.Timings.collectors()...)
	r.MustRegister(
		newCollector(m),
		exporter.New(m.servers.Data.Reporter()),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return r
}

// Describe sends the descriptors of the metrics that this package defines. It does not require a
// running node.
func Describe(ch chan<- *prometheus.Desc) {
	newCollector(nil).Describe(ch)
	for _, c := range NewTimings(nil).collectors() {
		c.Describe(ch)
	}
}
