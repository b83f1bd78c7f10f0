package monitor

import (
	"encoding/json"
	"math"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/redis/latency"
)

// Rates and percentiles cover only the interval since the previous point. They are unknown, not
// zero, at startup and after CONFIG RESETSTAT.
func TestHistoryMeasuresEachInterval(t *testing.T) {
	var h history
	var now time.Duration
	durations := new(latency.Histogram)
	step := func(d time.Duration, calls int64) point {
		durations.Add(d, calls)
		now += historyInterval
		all := new(latency.Distribution)
		all.Merge(durations)
		h.add(point{}, totals{now, all.Total, all})
		return h.points[len(h.points)-1]
	}
	if p := step(time.Second, 1000); p.Ops != nil || p.P99 != nil {
		t.Errorf("first point: %+v", p)
	}
	durations.Add(time.Microsecond, 48)
	if p := step(time.Millisecond, 2); *p.Ops != 5 || *p.P99 < 1e6 || *p.P99 > 1.07e6 {
		t.Errorf("got %v ops/s with a p99 of %d ns, want 5 and 1 ms", *p.Ops, *p.P99)
	}
	if p := step(0, 0); *p.Ops != 0 || p.P99 != nil {
		t.Errorf("idle interval: %+v", p)
	}
	durations = new(latency.Histogram)
	if p := step(time.Microsecond, 5000); p.Ops != nil || p.P99 != nil {
		t.Errorf("after a reset: %+v", p)
	}
}

// The history keeps the last hour, which fits in a response to a peer.
func TestHistoryIsBounded(t *testing.T) {
	const most = math.MaxInt64
	var h history
	for i := range historyLen + 5 {
		h.add(point{int64(i), new(1e9), new(int64(most)), new(uint64(most)), most, most, most, most, most}, totals{})
	}
	points := h.samples()
	if len(points) != historyLen || points[0].At != 5 {
		t.Errorf("%d points, starting at %d", len(points), points[0].At)
	}
	if text, err := json.Marshal(points); err != nil || len(text) > maxResponseBytes {
		t.Errorf("%d bytes, %v", len(text), err)
	}
}

// Lag is measured against the most advanced peer, and is unknown without a master.
func TestReplicationLag(t *testing.T) {
	v := &raftnode.View{Peers: []raftnode.PeerView{{Applied: 90}, {Applied: 70}}}
	if lag := replicationLag(v, 50); lag != nil {
		t.Errorf("without a master: %d", *lag)
	}
	v.Leader = "n2"
	if behind, ahead := *replicationLag(v, 50), *replicationLag(v, 95); behind != 40 || ahead != 0 {
		t.Errorf("got %d and %d, want 40 and 0", behind, ahead)
	}
}
