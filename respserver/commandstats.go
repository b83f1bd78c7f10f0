package respserver

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// statShard holds the counters that nearly every command updates. Connections are spread over
// several shards to reduce contention, and the shards are summed on read.
type statShard struct {
	calls        []atomic.Pointer[callCounts] // indexed by entry.index; nil before the first call
	hits, misses atomic.Int64

	_ [64]byte // prevents false sharing
}

type callCounts struct {
	nanos     atomic.Int64
	histogram latency.Histogram
}

// maxStatShards caps the number of shards to limit the memory used by histograms.
const maxStatShards = 16

func newStatShards(commands int) []statShard {
	all := make([]statShard, min(runtime.GOMAXPROCS(0), maxStatShards))
	for i := range all {
		all[i].calls = make([]atomic.Pointer[callCounts], commands)
	}
	return all
}

// callRun batches consecutive calls that have the same command and duration.
type callRun struct {
	entry        *entry // nil if the run is empty
	elapsed      time.Duration
	calls        int64
	hits, misses int64
}

// add adds the calls in s to the counters and then resets s.
func (t *statShard) add(s *callRun) {
	if s.entry == nil {
		return
	}
	p := &t.calls[s.entry.index]
	n := p.Load()
	if n == nil {
		n = new(callCounts)
		if !p.CompareAndSwap(nil, n) {
			n = p.Load()
		}
	}
	if n != nil { // nil after a concurrent reset
		n.nanos.Add(int64(s.elapsed) * s.calls)
		n.histogram.Add(s.elapsed, s.calls)
	}
	if s.hits > 0 {
		t.hits.Add(s.hits)
	}
	if s.misses > 0 {
		t.misses.Add(s.misses)
	}
	*s = callRun{}
}

func (s *callRun) countLookups(kind lookupKind, reply resp.Value) {
	switch {
	case kind == lookupNone:
	case kind == lookupMany && reply.Kind() == resp.KindArray:
		for e := range reply.All() {
			if e.Kind() == resp.KindNull {
				s.misses++
			} else {
				s.hits++
			}
		}
	case reply.Kind() == resp.KindNull:
		s.misses++
	default:
		s.hits++
	}
}

func (t *statShard) reset() {
	t.hits.Store(0)
	t.misses.Store(0)
	for i := range t.calls {
		t.calls[i].Store(nil)
	}
}

// callStats holds one command's statistics, summed over all shards.
type callStats struct {
	calls, failed, rejected int64
	elapsed                 time.Duration
	histogram               *latency.Distribution // nil if never called
}

func (c *callStats) isEmpty() bool { return c.calls == 0 && c.rejected == 0 }

func (s *Server) callStats(e *entry) callStats {
	c := callStats{failed: e.failed.Load(), rejected: e.rejected.Load()}
	for i := range s.stats.shards {
		n := s.stats.shards[i].calls[e.index].Load()
		if n == nil {
			continue
		}
		if c.histogram == nil {
			c.histogram = new(latency.Distribution)
		}
		c.elapsed += time.Duration(n.nanos.Load())
		c.histogram.Merge(&n.histogram)
		c.calls = c.histogram.Total
	}
	return c
}

// CommandTotals returns the number of executed commands and the distribution of their durations,
// which the caller owns. CONFIG RESETSTAT resets both.
func (s *Server) CommandTotals() (commands int64, durations *latency.Distribution) {
	durations = new(latency.Distribution)
	for i := range s.stats.shards {
		for j := range s.stats.shards[i].calls {
			if n := s.stats.shards[i].calls[j].Load(); n != nil {
				durations.Merge(&n.histogram)
			}
		}
	}
	return s.stats.commands.Load(), durations
}

func (s *Server) lookups() (hits, misses int64) {
	for i := range s.stats.shards {
		hits += s.stats.shards[i].hits.Load()
		misses += s.stats.shards[i].misses.Load()
	}
	return hits, misses
}
