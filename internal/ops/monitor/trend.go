package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// The status page shows one hour.
const (
	trendInterval = 10 * time.Second
	trendLen      = int(time.Hour / trendInterval)
)

// trend keeps figures of the last hour. It is safe for concurrent use.
type trend struct {
	mu     sync.Mutex
	points [trendLen]trendPoint // guarded by mu; a ring
	count  int                  // guarded by mu; of points so far

	last totals // at the last point; of the goroutine that calls add
}

// trendPoint is about the time since the point before.
type trendPoint struct {
	latency, writes float64 // µs, mean of the commands of clients; commands applied in a second
	memory, keys    int64   // bytes
}

// served are counts since the start.
type totals struct {
	at       time.Duration // clock.Boot
	commands int64
	took     time.Duration // of the commands together
	writes   uint64
}

// run adds points until ctx ends. It has a goroutine of its own, because it waits for the state, which a
// command can hold for long.
func (m *Monitor) Run(ctx context.Context) error {
	for {
		commands, took := m.servers.Data.Served()
		m.trend.add(totals{m.cfg.Clock.Boot(), commands, took, m.cfg.FSM.Stats().Commands}, m.storeStats().stats)
		if !clock.Pause(ctx, trendInterval) {
			return nil
		}
	}
}

// add adds the point that follows from the counts.
func (t *trend) add(s totals, data store.Stats) {
	p := trendPoint{memory: data.UsedBytes}
	for i := range data.Databases {
		p.keys += int64(data.Databases[i].Keys)
	}
	if calls := s.commands - t.last.commands; calls > 0 && s.took > t.last.took { // otherwise the counts may have been reset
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

// shownTrend is the last hour as the status page gets it, the oldest point first.
type Trend struct {
	Length  int       `json:"length"` // of a whole hour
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
