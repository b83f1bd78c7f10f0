package monitor

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// The status page charts up to one hour.
const (
	historyInterval = 10 * time.Second
	historyLen      = int(time.Hour / historyInterval)
)

// point is one node's sample for the charts. A nil field is unknown.
type point struct {
	// At is the cluster time in Unix seconds, rounded to historyInterval so that the samples of all
	// nodes line up.
	At   int64    `json:"at"`
	Ops  *float64 `json:"ops,omitempty"` // commands per second since the previous point
	P99  *int64   `json:"p99,omitempty"` // 99th percentile of their durations in ns
	Lag  *uint64  `json:"lag,omitempty"` // log entries behind the most advanced node
	Keys int64    `json:"keys"`

	// Sizes are in bytes, and a limit of 0 means none.
	Data        int64 `json:"data"`
	MaxMemory   int64 `json:"maxmemory,omitempty"`
	Memory      int64 `json:"memory"`
	MemoryLimit int64 `json:"memory-limit,omitempty"`
}

// totals is a reading of the cumulative command statistics.
type totals struct {
	at        time.Duration // clock.Boot time
	commands  int64
	durations *latency.Distribution
}

// history stores this node's last historyLen points.
type history struct {
	mu     sync.Mutex
	points []point // oldest first; guarded by mu

	last totals // reading at the last point; owned by the caller of add
}

// Run records the history until ctx is canceled. It needs its own goroutine because it waits for
// the store's lock, which a command may hold for a long time.
func (m *Monitor) Run(ctx context.Context) error {
	for {
		p := m.measure()
		commands, durations := m.cfg.Data.Reporter().Activity.CommandTotals()
		m.history.add(p, totals{m.cfg.Clock.Boot(), commands, durations})
		next := time.Unix(p.At, 0).Add(historyInterval)
		if !clock.Sleep(ctx, min(next.Sub(time.UnixMilli(m.cfg.FSM.Time())), 2*historyInterval)) {
			return nil
		}
	}
}

// measure returns a point with the current values of the gauges.
func (m *Monitor) measure() point {
	data := m.StoreStats()
	p := point{
		At:   time.UnixMilli(m.cfg.FSM.Time()).Round(historyInterval).Unix(),
		Data: data.UsedBytes, MaxMemory: m.cfg.Settings.Config().MaxMemory,
		Memory: m.cfg.Memory.Used(), MemoryLimit: m.cfg.Memory.Limit(),
	}
	for i := range data.Databases {
		p.Keys += int64(data.Databases[i].Keys)
	}
	v := m.cfg.Raft.View()
	p.Lag = replicationLag(&v, m.cfg.FSM.Applied())
	return p
}

// replicationLag returns how many entries this node is behind the most advanced peer. It returns
// nil without a master, because the node then cannot tell what it has missed.
func replicationLag(v *raftnode.View, applied uint64) *uint64 {
	if v.Leader == "" {
		return nil
	}
	furthest := applied
	for i := range v.Peers {
		furthest = max(furthest, v.Peers[i].Applied)
	}
	return new(furthest - applied)
}

// add completes p with the rates since the previous call, and appends it.
func (h *history) add(p point, now totals) {
	if last := h.last; last.durations != nil && now.at > last.at && now.commands >= last.commands {
		if recent := now.durations.Since(last.durations); recent != nil {
			p.Ops = new(math.Round(10*float64(now.commands-last.commands)/(now.at-last.at).Seconds()) / 10)
			if recent.Total > 0 {
				p.P99 = new(recent.Percentile(99).Nanoseconds())
			}
		}
	}
	h.last = now
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.points) == historyLen {
		h.points = slices.Delete(h.points, 0, 1)
	}
	h.points = append(h.points, p)
}

// samples returns a copy of the points, oldest first.
func (h *history) samples() []point {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]point{}, h.points...)
}

// History returns the last hour of statistics of every reachable node as JSON. The result is shared
// and must not be modified.
func (m *Monitor) History(ctx context.Context) []byte {
	return m.historyCache.get(ctx, m.cfg.Clock, m.queryHistory)
}

func (m *Monitor) queryHistory(ctx context.Context) []byte {
	v := m.cfg.Raft.View()
	ids := make([]string, len(v.Members))
	for i, member := range v.Members {
		ids[i] = member.ID
	}
	nodes := map[string][]point{v.Self: m.history.samples()}
	for i, points := range queryPeers[[]point](ctx, m.cfg.Raft, &v, ids, historyKind) {
		if points != nil {
			nodes[ids[i]] = *points
		}
	}
	return marshal(struct {
		Now      int64              `json:"now"`      // cluster time in Unix seconds
		Interval float64            `json:"interval"` // seconds between points
		Nodes    map[string][]point `json:"nodes"`
	}{m.cfg.FSM.Time() / 1000, historyInterval.Seconds(), nodes})
}
