package memlimit

import (
	"cmp"
	"math"
	"runtime/debug"
)

// Pacer sets when Go collects garbage. There is one for a process.
type Pacer struct {
	// KeepPercent and KeepLimit leave GOGC and GOMEMLIMIT as the environment has set them.
	KeepPercent, KeepLimit bool

	percent int
	limit   int64
}

const (
	// smallHeap is the size up to which the heap may double before it is collected, as is Go's
	// default.
	smallHeap      = 64 << 20
	maxPercent     = 100
	minPercent     = 32
	percentStep    = 5
	runtimeShare   = 90 // percent of the limit that are left to Go: the kernel needs some for the process
	wholeInPercent = 100
)

// Pace sets the limits for a heap in which live bytes are in use, in a process that may take limit
// bytes, 0 for any number. It may wait for a garbage collection.
//
// The larger the heap, the smaller the share of garbage: a large heap would otherwise need twice the
// memory of the data. Collections then cost more, but they are rare.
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

// percentFor is GOGC for a heap of that size.
func percentFor(live int64) int {
	if live <= smallHeap {
		return maxPercent
	}
	return max(minPercent, int(maxPercent*smallHeap/live)/percentStep*percentStep)
}
