package respserver

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// tally has the counts that nearly every command changes. A server has several, and each connection uses
// one of them, so that processors seldom wait for each other. Who shows counts adds them up.
type tally struct {
	calls        []atomic.Pointer[callCounts] // by entry.index; nil before the first call
	hits, misses atomic.Int64

	_ [64]byte // the next tally is in another cache line
}

// callCounts are those of one command.
type callCounts struct {
	nanos  atomic.Int64
	spread latency.Histogram
}

// maxTallies bounds the memory of the histograms.
const maxTallies = 16

func newTallies(commands int) []tally {
	all := make([]tally, min(runtime.GOMAXPROCS(0), maxTallies))
	for i := range all {
		all[i].calls = make([]atomic.Pointer[callCounts], commands)
	}
	return all
}

// streak are calls of one command that follow each other, and took equally long. They are counted at once.
type streak struct {
	entry        *entry // nil without a call
	took         time.Duration
	calls        int64
	hits, misses int64
}

// add counts a streak and ends it.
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
	if n != nil { // otherwise it was reset at this moment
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

// looked counts keys that were found and missed, as far as the reply shows it.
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

// callStats are the counts of one command.
type callStats struct {
	calls, failed, rejected int64
	took                    time.Duration
	spread                  *latency.Distribution // nil without a call
}

// none reports whether the command was never called.
func (c *callStats) none() bool { return c.calls == 0 && c.rejected == 0 }

// callsOf adds up the counts of a command.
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

// Served is how many commands were carried out, and how long they took together. Both may have been
// reset by CONFIG RESETSTAT.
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

// lookups adds up the keys that were found and missed.
func (s *Server) lookups() (hits, misses int64) {
	for i := range s.stats.tallies {
		hits += s.stats.tallies[i].hits.Load()
		misses += s.stats.tallies[i].misses.Load()
	}
	return hits, misses
}
