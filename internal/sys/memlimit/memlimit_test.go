package memlimit_test

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/memlimit"
	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/internal/testkit"
)

func TestLimitDoesNotSetGOMEMLIMIT(t *testing.T) {
	if os.Getenv("GOMEMLIMIT") != "" {
		t.Skip("GOMEMLIMIT is set")
	}
	if limit := memlimit.Limit(); limit < 0 {
		t.Errorf("Limit() = %d", limit)
	}
	if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
		t.Errorf("the runtime's memory limit was set to %d", got)
	}
}

func TestUsageExcludesGarbage(t *testing.T) {
	const size = 32 << 20
	m := memlimit.NewMeter()
	runtime.GC()
	before := m.Read()
	kept := make([]byte, size)
	runtime.GC()
	with := m.Read()
	runtime.KeepAlive(kept) // collectable from here on
	runtime.GC()
	after := m.Read()
	if with.Live-before.Live < size-size/32 || after.Live > with.Live-size/2 {
		t.Errorf("live: %d, then %d with 32 MiB more, then %d", before.Live, with.Live, after.Live)
	}
	if with.Cycle <= before.Cycle || with.Other <= 0 {
		t.Errorf("got %+v after %+v", with, before)
	}
}

const mib = 1 << 20

// newPacer returns a Pacer whose effects on the runtime end with the test.
func newPacer(t *testing.T) *memlimit.Pacer {
	t.Helper()
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	p, percent := memlimit.NewPacer(), debug.SetGCPercent(100)
	t.Cleanup(func() {
		p.Pace(memlimit.Demand{}, 0)
		debug.SetGCPercent(percent)
	})
	return p
}

// P7: The runtime's limit follows the slabs without waiting for the next call to Pace.
func TestRuntimeLimitFallsWhenSlabsGrow(t *testing.T) {
	newPacer(t).Pace(memlimit.Demand{}, 100*mib)
	var arena slab.Arena
	t.Cleanup(func() {
		for arena.Release() {
		}
	})
	for range 42 * mib / slab.MaxSize {
		arena.Alloc(slab.MaxSize)
	}
	if now, _ := slab.OffHeap(); now == 0 {
		t.Skip("this build keeps slabs in the Go heap")
	}
	testkit.Eventually(t, time.Minute, "GOMEMLIMIT falls", func() error {
		limit := debug.SetMemoryLimit(-1)
		return testkit.Check(limit <= 50*mib, "it is %d", limit)
	})
}

// Slabs reduce the runtime's share of the limit. The headroom for garbage is about the same whether
// the dataset is in slabs or on the heap.
func TestPaceAccountsForTheDataset(t *testing.T) {
	p := newPacer(t)
	for _, c := range []struct {
		heap, values, slabs, limit int64
		percent                    int
		runtimeLimit               int64
	}{
		{10 * mib, 0, 0, 1000 * mib, 100, 900 * mib},
		{10 * mib, 0, 0, 200 * mib, 100, 168 * mib}, // a tenth would not cover the executable
		{10 * mib, 0, 0, 100 * mib, 100, 84 * mib},
		{10 * mib, 0, 600 * mib, 1000 * mib, 240, 300 * mib},
		{11 * mib, 0, 600 * mib, 1000 * mib, 240, 300 * mib}, // too small a change
		{128 * mib, 0, 950 * mib, 1000 * mib, 50, 100 * mib},
		{1000 * mib, 0, 600 * mib, 0, 33, math.MaxInt64},
		{120 * mib, 110 * mib, 0, 0, 20, math.MaxInt64},
		{1000 * mib, 950 * mib, 0, 0, 5, math.MaxInt64},
	} {
		p.Pace(memlimit.Demand{Heap: c.heap, Values: c.values, Slabs: c.slabs}, c.limit)
		percent := debug.SetGCPercent(c.percent)
		if limit := debug.SetMemoryLimit(-1); percent != c.percent || limit != c.runtimeLimit {
			t.Errorf("%+v: GOGC is %d and GOMEMLIMIT is %d", c, percent, limit)
		}
	}
}
