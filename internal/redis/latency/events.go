// Package latency remembers what took long: single events, such as a slow write to the disk, and how
// the times of many calls are spread. It does not know what it measures.
package latency

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Kept is how many samples of an event are remembered, as in Redis.
const Kept = 160

// Sample is the longest delay of one second.
type Sample struct {
	Second int64 // since the epoch
	Took   time.Duration
}

// Events remembers delays by the name of what was late. It is safe for concurrent use.
type Events struct {
	second    func() int64 // since the epoch
	threshold atomic.Int64 // ns; 0 records nothing

	mu struct {
		sync.Mutex
		series map[string]*series
	}
}

// series are the delays of one event.
type series struct {
	samples []Sample // at most Kept, the oldest first
	worst   time.Duration
}

// NewEvents returns an empty record, which takes the time from second. It records nothing before
// SetThreshold.
func NewEvents(second func() int64) *Events {
	e := &Events{second: second}
	e.mu.series = map[string]*series{}
	return e
}

// SetThreshold has delays recorded that are at least this long, and none if it is 0.
func (e *Events) SetThreshold(d time.Duration) { e.threshold.Store(int64(d)) }

// Threshold is what SetThreshold was given.
func (e *Events) Threshold() time.Duration { return time.Duration(e.threshold.Load()) }

// Note records a delay if it is long enough. Otherwise it costs one atomic load. Names must be few:
// each is remembered until Reset.
func (e *Events) Note(name string, took time.Duration) {
	least := e.Threshold()
	if least == 0 || took < least {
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
	if len(s.samples) == Kept {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
	s.samples = append(s.samples, Sample{second, took})
}

// History are the samples of one event, the oldest first, and the longest delay since the last Reset.
// There are none if the event has not been recorded. The caller owns the result.
func (e *Events) History(name string) (samples []Sample, worst time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.mu.series[name]
	if s == nil {
		return nil, 0
	}
	return slices.Clone(s.samples), s.worst
}

// Names are the events that were recorded, sorted.
func (e *Events) Names() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.mu.series))
}

// Reset forgets the events with these names, in any case, or all if none is named. It returns how many
// there were.
func (e *Events) Reset(names ...string) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n = len(e.mu.series)
	maps.DeleteFunc(e.mu.series, func(event string, _ *series) bool {
		return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, event) })
	})
	return n - len(e.mu.series)
}
