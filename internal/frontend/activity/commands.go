package activity

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Command is the Registry's record of one command.
type Command struct {
	spec    *command.Spec
	name    string
	lookups lookupKind
	index   int // position in Registry.commands and in statShard.calls
	layout  argLayout

	failed, rejected atomic.Int64 // the other counters are in the stat shards
}

// CountRejection records that a call was rejected before execution.
func (c *Command) CountRejection() { c.rejected.Add(1) }

// lookupKind describes how keyspace hits and misses are derived from a command's reply.
type lookupKind uint8

const (
	lookupNone lookupKind = iota // not counted
	lookupOne                    // the reply is null for a miss
	lookupMany                   // one element per key, null for a miss
)

// lookupKindOf derives a command's lookupKind from its key spec. Only commands that return a key's
// value reveal whether the key was found.
func lookupKindOf(s *command.Spec) lookupKind {
	if s.Do.Route != command.RouteRead || len(s.Keys) != 1 || s.Keys[0].Flags&command.KeyAccess == 0 {
		return lookupNone
	}
	if s.Keys[0].Last == 0 {
		return lookupOne
	}
	return lookupMany
}

// statShard holds the counters that nearly every command updates. Connections are spread over
// several shards to reduce contention, and the shards are summed on read.
type statShard struct {
	calls        []atomic.Pointer[callCounts] // indexed by Command.index; nil before the first call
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
	cmd          *Command // nil if the run is empty
	elapsed      time.Duration
	calls        int64
	hits, misses int64
}

// add adds the calls in s to the counters and then resets s.
func (t *statShard) add(s *callRun) {
	if s.cmd == nil {
		return
	}
	p := &t.calls[s.cmd.index]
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

// CallStats holds one command's statistics.
type CallStats struct {
	Name                    string // full name, such as "get" or "client|list"
	Calls, Failed, Rejected int64
	Elapsed                 time.Duration
	Histogram               *latency.Distribution // nil if Calls is 0
}

// Calls returns the statistics of the commands that have been called or rejected, in table order.
func (g *Registry) Calls() (list []CallStats) {
	for _, c := range g.commands {
		if n := g.callStats(c); n.Calls > 0 || n.Rejected > 0 {
			list = append(list, n)
		}
	}
	return list
}

func (g *Registry) callStats(e *Command) CallStats {
	c := CallStats{Name: e.name, Failed: e.failed.Load(), Rejected: e.rejected.Load()}
	for i := range g.shards {
		n := g.shards[i].calls[e.index].Load()
		if n == nil {
			continue
		}
		if c.Histogram == nil {
			c.Histogram = new(latency.Distribution)
		}
		c.Elapsed += time.Duration(n.nanos.Load())
		c.Histogram.Merge(&n.histogram)
		c.Calls = c.Histogram.Total
	}
	return c
}

// CommandTotals returns the number of executed commands and the distribution of their durations,
// which the caller owns. CONFIG RESETSTAT resets both.
func (g *Registry) CommandTotals() (commands int64, durations *latency.Distribution) {
	durations = new(latency.Distribution)
	for i := range g.shards {
		for j := range g.shards[i].calls {
			if n := g.shards[i].calls[j].Load(); n != nil {
				durations.Merge(&n.histogram)
			}
		}
	}
	return g.Count.Commands.Load(), durations
}
