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
	smallHeap      = 64 << 20
	defaultPercent = 100
	minPercent     = 32
	maxPercent     = 400
	percentStep    = 5
	// Slabs entitle the heap to 1/slabShare of their size as headroom, up to slabHeadroom.
	slabShare    = 2
	slabHeadroom = 32 << 20
	// runtimeShare is the percentage of the limit given to the Go runtime and the slabs; the rest
	// is left for kernel overhead. The runtime always gets at least minRuntimeShare.
	runtimeShare    = 90
	minRuntimeShare = 10
	wholeInPercent  = 100
)

// Pace sets GOGC and GOMEMLIMIT based on the memory that the Go runtime needs, the memory in slabs
// and the process memory limit (0 for none), all in bytes. It may block on a garbage collection.
//
// Larger heaps get a lower GOGC, because the process would otherwise need twice as much memory as
// its data. This makes garbage collection more expensive, but large heaps are rarely collected. A
// small heap beside a dataset in slabs gets a higher GOGC, or it would be collected constantly.
func (p *Pacer) Pace(live, slabs, limit int64) {
	if percent := percentFor(live, slabs); !p.KeepPercent && percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	if limit := runtimeLimit(slabs, limit); !p.KeepLimit && limit != p.limit {
		p.limit = limit
		debug.SetMemoryLimit(cmp.Or(limit, math.MaxInt64))
	}
}

func percentFor(live, slabs int64) int {
	headroom := max(min(live, smallHeap), min(slabs/slabShare, slabHeadroom))
	percent := int(defaultPercent * headroom / max(live, 1))
	if percent > defaultPercent {
		return min(percent, maxPercent) / defaultPercent * defaultPercent
	}
	return max(minPercent, percent/percentStep*percentStep)
}

// runtimeLimit returns the part of the limit that remains for the Go runtime. It changes in steps
// of one percent, because setting GOMEMLIMIT stops the world.
func runtimeLimit(slabs, limit int64) int64 {
	onePercent := limit / wholeInPercent
	if onePercent == 0 {
		return 0
	}
	return onePercent * max(runtimeShare-slabs/onePercent, minRuntimeShare)
}
