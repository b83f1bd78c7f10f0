package memlimit

import (
	"cmp"
	"math"
	"os"
	"runtime/debug"
	"sync"

	"github.com/holdfast/holdfast/internal/sys/slab"
)

// Pacer tunes the garbage collector. A process must have at most one. It is safe for concurrent
// use.
type Pacer struct {
	keepPercent, keepLimit bool // GOGC and GOMEMLIMIT are set in the environment

	mu struct {
		sync.Mutex
		processLimit int64
		percent      int   // GOGC
		limit        int64 // GOMEMLIMIT, 0 for none
	}
}

// NewPacer returns a Pacer that leaves GOGC and GOMEMLIMIT alone if the environment sets them.
//
// The Pacer also lowers GOMEMLIMIT as soon as the slabs grow. Loading a snapshot or replaying the
// log can exhaust memory between calls to Pace, so the runtime must collect garbage and release
// unused pages before that happens.
func NewPacer() *Pacer {
	p := &Pacer{keepPercent: os.Getenv("GOGC") != "", keepLimit: os.Getenv("GOMEMLIMIT") != ""}
	slab.OnGrowth(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		slabs, _ := slab.OffHeap()
		p.setLimit(slabs)
	})
	return p
}

const (
	// Excluding the dataset, the heap may double between collections, as with Go's default GOGC.
	// That growth is capped at smallHeap or 1/otherShare of its size, whichever is larger.
	smallHeap  = 64 << 20
	otherShare = 3
	// The headroom allowed for the dataset is half its size, up to dataHeadroom.
	dataHeadroom = 24 << 20
	// A GOGC of minPercent suffices for a heap of values, which are large and have few pointers.
	minPercent = 5
	maxPercent = 400
	// GOGC changes only if it is off by more than 1/tolerance, because setting it stops the world.
	tolerance = 6
	// The Go runtime and the slabs get the limit minus a reserve for the executable's resident
	// pages and for kernel overhead. The reserve is reserveBytes, bounded by two percentages of the
	// limit. The upper bound leaves room for garbage on a small node that is full.
	reserveBytes    = 32 << 20
	minReserveShare = 10
	maxReserveShare = 16
	// minRuntimeShare is the percentage of the limit that the runtime gets even if the slabs take
	// the rest.
	minRuntimeShare = 10
	wholeInPercent  = 100
)

// Demand is the memory that the process needs, in bytes.
type Demand struct {
	Heap   int64 // live heap
	Values int64 // the dataset's part of Heap, as estimated from the contents
	Slabs  int64
}

// Pace sets GOGC and GOMEMLIMIT based on the demand and the process memory limit in bytes (0 for
// none). It may block on a garbage collection.
//
// The cost of a GC cycle depends on the number of objects and pointers, to which the dataset
// contributes little. The headroom for garbage is therefore almost independent of the dataset's
// size, and of whether the dataset is in slabs or on the heap.
func (p *Pacer) Pace(d Demand, limit int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if percent := d.percent(); !p.keepPercent && max(percent-p.mu.percent, p.mu.percent-percent) > percent/tolerance {
		p.mu.percent = percent
		debug.SetGCPercent(percent)
	}
	p.mu.processLimit = limit
	p.setLimit(d.Slabs)
}

// setLimit sets GOMEMLIMIT for the given size of the slabs. p.mu must be held.
func (p *Pacer) setLimit(slabs int64) {
	if limit := runtimeLimit(slabs, p.mu.processLimit); !p.keepLimit && limit != p.mu.limit {
		p.mu.limit = limit
		debug.SetMemoryLimit(cmp.Or(limit, math.MaxInt64))
	}
}

func (d Demand) percent() int {
	other := d.Heap - d.Values - d.Values/8 // the allocator rounds sizes up by an eighth at most
	headroom := max(min(other, smallHeap), other/otherShare, min(max(d.Heap, (d.Values+d.Slabs)/2), dataHeadroom))
	return int(min(max(wholeInPercent*headroom/max(d.Heap, 1), minPercent), maxPercent))
}

// runtimeLimit returns the part of the limit that remains for the Go runtime. It changes in steps
// of one percent, because setting GOMEMLIMIT stops the world.
func runtimeLimit(slabs, limit int64) int64 {
	onePercent := limit / wholeInPercent
	if onePercent == 0 {
		return 0
	}

	reserve := min(max(reserveBytes/onePercent, minReserveShare), maxReserveShare)
	return onePercent * max(wholeInPercent-reserve-slabs/onePercent, minRuntimeShare)
}
