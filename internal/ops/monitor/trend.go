package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// The status page plots the last hour.
const (
	trendInterval = 10 * time.Second
	trendLen      = int(time.Hour / trendInterval)
)

// trend stores the last hour of statistics. It is safe for concurrent use.
type trend struct {
	mu     sync.Mutex
	points [trendLen]trendPoint // ring buffer, guarded by mu
	count  int                  // points added so far, guarded by mu

	last totals // totals at the last point; owned by the caller of add
}

// trendPoint holds the statistics for the interval since the previous point.
type trendPoint struct {
	latency, writes float64 // mean command latency in µs; commands applied per second
	memory, keys    int64   // bytes used; number of keys
}

type totals struct {
	at       time.Duration // clock.Boot time of the reading
	commands int64
	took     time.Duration // total duration of the commands
	writes   uint64
}

// Run records the trend until ctx is canceled. It needs its own goroutine because it waits for the
// store's lock, which a command may hold for a long time.
func (m *Monitor) Run(ctx context.Context) error {
	for {
		commands, took := m.servers.Data.CommandTotals()
		m.trend.add(totals{m.cfg.Clock.Boot(), commands, took, m.cfg.FSM.Stats().Commands}, m.storeStats().stats)
		if !clock.Sleep(ctx, trendInterval) {
			return nil
		}
	}
}

func (t *trend) add(s totals, data store.Stats) {
	p := trendPoint{memory: data.UsedBytes}
	for i := range data.Databases {
		p.keys += int64(data.Databases[i].Keys)
	}
	// Leave the latency at zero if the counters were reset.
	if calls := s.commands - t.last.commands; calls > 0 && s.took > t.last.took {
		p.latency = float64((s.took - t.last.took).Microseconds()) / float64(calls)
	}
	if t.last.at > 0 {
		p.writes = float64(s.writes-t.last.writes) / (s.at - t.last.at).Seconds()
	}
	t.last = s
	t.mu.Lock()
	defer t.mu.Unlock()
	t.points[t.count%trendLen] = p
	t.count++
}

// Trend is the last hour of statistics for the status page, oldest point first.
type Trend struct {
	Length  int       `json:"length"` // number of points in a full hour
	Latency []float64 `json:"latency"`
	Writes  []float64 `json:"writes"`
	Memory  []int64   `json:"memory"`
	Keys    []int64   `json:"keys"`
}

func (t *trend) export() Trend {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := Trend{Length: trendLen}
	for i := max(0, t.count-trendLen); i < t.count; i++ {
		p := &t.points[i%trendLen]
		s.Latency, s.Writes = append(s.Latency, p.latency), append(s.Writes, p.writes)
		s.Memory, s.Keys = append(s.Memory, p.memory), append(s.Keys, p.keys)
	}
	return s
}
