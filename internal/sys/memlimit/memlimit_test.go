package memlimit_test

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/memlimit"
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
	if with.Live-before.Live < size || after.Live > with.Live-size/2 {
		t.Errorf("live: %d, then %d with 32 MiB more, then %d", before.Live, with.Live, after.Live)
	}
	if with.Cycle <= before.Cycle || with.Other <= 0 {
		t.Errorf("got %+v after %+v", with, before)
	}
}
