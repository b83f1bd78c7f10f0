package monitor

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/store"
)

// The trend covers the last hour, with one point per interval. A counter reset does not produce a
// bogus point.
func TestTrendCoversLastHour(t *testing.T) {
	var tr trend
	data := store.Stats{UsedBytes: 7, Databases: []store.DBStats{{Keys: 3}, {Keys: 2}}}
	now, s := time.Hour, totals{}
	for i := range int64(trendLen + 5) {
		now += trendInterval
		s = totals{at: now, commands: s.commands + 10, took: s.took + 20*time.Microsecond, writes: s.writes + 50}
		if i == int64(trendLen) {
			s.commands, s.took = 0, 0
		}
		tr.add(s, data)
	}
	got := tr.export()
	if len(got.Latency) != trendLen || len(got.Keys) != trendLen || got.Length != trendLen {
		t.Fatalf("%d points", len(got.Latency))
	}
	for i := range trendLen {
		latency := 2.0
		if i == trendLen-5 { // the first point after the counter reset
			latency = 0
		}
		if got.Latency[i] != latency || got.Writes[i] != 5 || got.Memory[i] != 7 || got.Keys[i] != 5 {
			t.Errorf("point %d: %v µs, %v/s, %d bytes, %d keys", i, got.Latency[i], got.Writes[i], got.Memory[i], got.Keys[i])
		}
	}
}
