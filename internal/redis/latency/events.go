// Package latency records latency spikes, such as slow disk writes, and maintains latency
// histograms. It does not measure anything itself.
package latency

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// MaxSamples is the number of samples retained per event, as in Redis.
const MaxSamples = 160

// Sample is the highest latency observed within one second.
type Sample struct {
	Second int64 // Unix time
	Took   time.Duration
}

// Events records latency spikes by event name. It is safe for concurrent use.
type Events struct {
	second    func() int64 // returns the Unix time
	threshold atomic.Int64 // in nanoseconds; 0 disables recording

	mu struct {
		sync.Mutex
		series map[string]*series
	}
}

type series struct {
	samples []Sample // at most MaxSamples, oldest first
	worst   time.Duration
}

// NewEvents returns an empty Events. The function passed in must return the current Unix time in
// seconds. Recording is disabled until SetThreshold is called.
func NewEvents(second func() int64) *Events {
	e := &Events{second: second}
	e.mu.series = map[string]*series{}
	return e
}

// SetThreshold sets the minimum latency to record. 0 disables recording.
func (e *Events) SetThreshold(d time.Duration) { e.threshold.Store(int64(d)) }

// Threshold returns the current threshold.
func (e *Events) Threshold() time.Duration { return time.Duration(e.threshold.Load()) }

// Record adds a sample if the duration reaches the threshold. If it does not, the call costs only
// one atomic load. Callers must keep the number of distinct names small, because each name is
// retained until Reset.
func (e *Events) Record(name string, took time.Duration) {
	threshold := e.Threshold()
	if threshold == 0 || took < threshold {
		return
	}
	second := e.second()
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.mu.series[name]
	if s == nil {
		s = new(series)
		e.mu.series[name] = s
	}
	s.worst = max(s.worst, took)
	if n := len(s.samples); n > 0 && s.samples[n-1].Second == second {
		s.samples[n-1].Took = max(s.samples[n-1].Took, took)
		return
	}
	if len(s.samples) == MaxSamples {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
	s.samples = append(s.samples, Sample{second, took})
}

// History returns a copy of an event's samples, oldest first, and the event's highest latency since
// the last Reset. It returns no samples for an unknown event.
func (e *Events) History(name string) (samples []Sample, worst time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.mu.series[name]
	if s == nil {
		return nil, 0
	}
	return slices.Clone(s.samples), s.worst
}

// Names returns the names of the recorded events in sorted order.
func (e *Events) Names() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.mu.series))
}

// Reset deletes the named events, or all events if no name is given. Names are case-insensitive. It
// returns the number of events deleted.
func (e *Events) Reset(names ...string) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n = len(e.mu.series)
	maps.DeleteFunc(e.mu.series, func(event string, _ *series) bool {
		return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, event) })
	})
	return n - len(e.mu.series)
}
