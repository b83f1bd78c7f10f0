package latency_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/latency"
)

const ms = time.Millisecond

// newEvents returns an empty Events and a pointer to the fake Unix time that it reads.
func newEvents() (e *latency.Events, second *int64) {
	second = new(int64)
	*second = 1000
	e = latency.NewEvents(func() int64 { return *second })
	return e, second
}

// Latencies at or above the threshold are recorded, and only the highest one in each second is
// kept.
func TestEventsRetainMaxPerSecond(t *testing.T) {
	e, second := newEvents()
	e.Record("a", time.Hour) // recording is still disabled
	e.SetThreshold(10 * ms)
	for _, d := range []time.Duration{9 * ms, 10 * ms, 30 * ms, 20 * ms} {
		e.Record("a", d)
	}
	*second++
	e.Record("a", 15*ms)
	e.Record("b", 50*ms)
	samples, worst := e.History("a")
	if want := []latency.Sample{{Second: 1000, Took: 30 * ms}, {Second: 1001, Took: 15 * ms}}; !slices.Equal(samples, want) || worst != 30*ms {
		t.Errorf("got %v, max %v", samples, worst)
	}
	if got := e.Names(); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got events %v", got)
	}
	if e.Reset("A", "c") != 1 || e.Reset() != 1 || len(e.Names()) != 0 {
		t.Error("Reset did not delete the expected events")
	}
}

// The oldest samples are dropped first, but the all-time maximum is retained.
func TestEventsAreBounded(t *testing.T) {
	e, second := newEvents()
	e.SetThreshold(ms)
	e.Record("a", time.Second)
	for range latency.MaxSamples {
		*second++
		e.Record("a", 2*ms)
	}
	samples, worst := e.History("a")
	if len(samples) != latency.MaxSamples || samples[0].Second != 1001 || worst != time.Second {
		t.Errorf("%d samples starting at %d, max %v", len(samples), samples[0].Second, worst)
	}
}

// The expected graph is the example from the LATENCY GRAPH documentation on redis.io.
func TestGraphMatchesRedis(t *testing.T) {
	e, second := newEvents()
	e.SetThreshold(ms)
	for _, s := range []struct {
		ago  int64
		took time.Duration
	}{{15, 101 * ms}, {14, 201 * ms}, {12, 301 * ms}, {8, 500 * ms}, {6, 401 * ms}} {
		*second = 1000 - s.ago
		e.Record("command", s.took)
	}
	*second = 1000
	const want = `command - high 500 ms, low 101 ms (all time high 500 ms)
--------------------------------------------------------------------------------
   #_
  _||
 _|||
_||||

11186
542ss
sss  
`
	if got := e.Graph("command"); got != want {
		t.Errorf("got\n%s", got)
	}
	if got := e.Graph("other"); got != "" {
		t.Errorf("got graph %q for an event without samples", got)
	}
}
