package respserver

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// statShard holds the counters that nearly every command updates. Connections are spread over
// several shards to reduce contention, and readers sum them.
type tally struct {
	calls        []atomic.Pointer[callCounts] // by entry.index; nil before the first call
	hits, misses atomic.Int64

	_ [64]byte // prevents false sharing
}

// callCounts holds the counters of one command.
type callCounts struct {
	nanos  atomic.Int64
	spread latency.Histogram
}

// maxStatShards limits the memory used by histograms.
const maxTallies = 16

func newTallies(commands int) []tally {
	all := make([]tally, min(runtime.GOMAXPROCS(0), maxTallies))
	for i := range all {
		all[i].calls = make([]atomic.Pointer[callCounts], commands)
	}
	return all
}

// callRun batches consecutive calls of the same command with the same duration.
type streak struct {
	entry        *entry // nil if the run is empty
	took         time.Duration
	calls        int64
	hits, misses int64
}

// add adds a run to the counters and resets it.
func (t *tally) add(s *streak) {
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
		n.nanos.Add(int64(s.took) * s.calls)
		n.spread.Add(s.took, s.calls)
	}
	if s.hits > 0 {
		t.hits.Add(s.hits)
	}
	if s.misses > 0 {
		t.misses.Add(s.misses)
	}
	*s = streak{}
}

// countLookups counts the keyspace hits and misses that the reply reveals.
func (s *streak) looked(kind lookupKind, reply resp.Value) {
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

func (t *tally) reset() {
	t.hits.Store(0)
	t.misses.Store(0)
	for i := range t.calls {
		t.calls[i].Store(nil)
	}
}

// callStats holds the statistics of one command, summed over all shards.
type callStats struct {
	calls, failed, rejected int64
	took                    time.Duration
	spread                  *latency.Distribution // nil if never called
}

// isEmpty reports whether the command was never called.
func (c *callStats) none() bool { return c.calls == 0 && c.rejected == 0 }

func (s *Server) callsOf(e *entry) callStats {
	c := callStats{failed: e.failed.Load(), rejected: e.rejected.Load()}
	for i := range s.stats.tallies {
		n := s.stats.tallies[i].calls[e.index].Load()
		if n == nil {
			continue
		}
		if c.spread == nil {
			c.spread = new(latency.Distribution)
		}
		c.took += time.Duration(n.nanos.Load())
		c.spread.Include(&n.spread)
		c.calls = c.spread.Total
	}
	return c
}

// CommandTotals returns the number of executed commands and their total duration. CONFIG RESETSTAT
// resets both.
func (s *Server) Served() (commands int64, took time.Duration) {
	for i := range s.stats.tallies {
		for j := range s.stats.tallies[i].calls {
			if n := s.stats.tallies[i].calls[j].Load(); n != nil {
				took += time.Duration(n.nanos.Load())
			}
		}
	}
	return s.stats.commands.Load(), took
}

// lookups returns the total keyspace hits and misses.
func (s *Server) lookups() (hits, misses int64) {
	for i := range s.stats.tallies {
		hits += s.stats.tallies[i].hits.Load()
		misses += s.stats.tallies[i].misses.Load()
	}
	return hits, misses
}
