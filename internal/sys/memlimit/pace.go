package memlimit

import (
	"cmp"
	"math"
	"runtime/debug"
)

// Pacer tunes the garbage collector. A process must have at most one.
type Pacer struct {
	// KeepPercent and KeepLimit stop Pace from overriding GOGC and GOMEMLIMIT, respectively.
	KeepPercent, KeepLimit bool

	percent int
	limit   int64
}

const (
	// smallHeap is the largest heap size for which Go's default GOGC of 100 is used.
	smallHeap   = 64 << 20
	maxPercent  = 100
	minPercent  = 32
	percentStep = 5
	// runtimeShare is the percentage of the limit given to the Go runtime; the rest is left for
	// kernel overhead.
	runtimeShare   = 90
	wholeInPercent = 100
)

// Pace sets GOGC and GOMEMLIMIT based on the live heap size and the process memory limit (0 for
// none), both in bytes. It may block on a garbage collection.
//
// Larger heaps get a lower GOGC, because the process would otherwise need twice as much memory as
// its data. This makes garbage collection more expensive, but large heaps are rarely collected.
func (p *Pacer) Pace(live, limit int64) {
	if percent := percentFor(live); !p.KeepPercent && percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	if !p.KeepLimit && limit != p.limit {
		p.limit = limit
		debug.SetMemoryLimit(cmp.Or(limit/wholeInPercent*runtimeShare, math.MaxInt64))
	}
}

func percentFor(live int64) int {
	if live <= smallHeap {
		return maxPercent
	}
	return max(minPercent, int(maxPercent*smallHeap/live)/percentStep*percentStep)
}
