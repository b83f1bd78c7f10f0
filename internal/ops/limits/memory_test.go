package limits

import (
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/store"
)

// Data that was added after the last measurement but before the last GC cycle, as happens during a
// snapshot restore, must not be counted twice. Otherwise the node would reject writes while half of
// its memory is free.
func TestRestoredDataIsCountedOnce(t *testing.T) {
	const size, limit = 128 << 20, 320 << 20
	c := config.Default()
	c.MemoryLimit = limit
	state := store.New(1)
	m := NewMemory(slog.New(slog.DiscardHandler), config.NewSettings(c), state, false, func() bool { return false })
	state.Update(1, 1, func(tx *store.Tx) {
		tx.Begin(0)
		for i := range 64 {
			tx.Set(fmt.Append(nil, i), store.StringValue(make([]byte, size/64)), 0)
		}
	})
	runtime.GC()
	if m.measure(); state.AboveCeiling() {
		t.Errorf("memory is low with %d of %d bytes in use", state.Used(), limit)
	}
}

// Slabs count toward the limit until compaction has released them, even if most of their keys are
// gone.
func TestSlabsCountUntilReclaimed(t *testing.T) {
	const keys, limit = 32_000, 128 << 20
	c := config.Default()
	c.MemoryLimit = limit
	state := store.New(1)
	defer state.Close()
	m := NewMemory(slog.New(slog.DiscardHandler), config.NewSettings(c), state, false, func() bool { return false })
	value := make([]byte, 4000)
	expect := func(when string, low bool, change func(tx *store.Tx, i int)) {
		t.Helper()
		for i := range keys {
			state.Update(1, 1, func(tx *store.Tx) { change(tx, i) })
		}
		runtime.GC()
		if m.measure(); state.AboveCeiling() != low {
			t.Fatalf("%s: memory is low: %t, with %d of %d bytes in use", when, !low, m.Used(), limit)
		}
	}
	expect("after writing", true, func(tx *store.Tx, i int) { tx.SetString(fmt.Append(nil, i), value, 0) })
	expect("after deleting", true, func(tx *store.Tx, i int) {
		if i%8 != 0 {
			tx.Delete(fmt.Append(nil, i))
		}
	})
	for range 10 {
		m.reclaim()
	}
	expect("after compaction", false, func(*store.Tx, int) {})
}

// Deleting too few keys to trigger compaction still makes room for new ones.
func TestSmallDeletionMakesRoom(t *testing.T) {
	c := config.Default()
	c.MemoryLimit = 256 << 20
	state := store.New(1)
	defer state.Close()
	m := NewMemory(slog.New(slog.DiscardHandler), config.NewSettings(c), state, false, func() bool { return false })
	low := func() bool {
		runtime.GC()
		m.measure()
		return state.AboveCeiling()
	}
	keys, value := 0, make([]byte, 4000)
	for ; keys%200 != 0 || !low(); keys++ {
		state.Update(1, 1, func(tx *store.Tx) { tx.SetString(fmt.Append(nil, keys), value, 0) })
	}
	for i := 0; i < keys; i += 50 {
		state.Update(1, 1, func(tx *store.Tx) { tx.Delete(fmt.Append(nil, i)) })
	}
	if low() {
		t.Errorf("memory is still low after deleting 2%% of %d keys", keys)
	}
}

// The heap's spare memory is released when the node is idle, but not while it is allocating.
func TestSpareMemoryIsReleasedWhenIdle(t *testing.T) {
	m := NewMemory(slog.New(slog.DiscardHandler), config.NewSettings(config.Default()), store.New(1), false, func() bool { return false })
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	garbage := make([][]byte, 4*minSpare/idleBytes)
	for i := range garbage {
		garbage[i] = make([]byte, idleBytes)
	}
	clear(garbage)
	if m.releaseIfIdle(); m.meter.Read().Spare < 2*minSpare {
		t.Error("memory was released under load")
	}
	if m.releaseIfIdle(); m.meter.Read().Spare > minSpare {
		t.Errorf("an idle node keeps %d spare bytes", m.meter.Read().Spare)
	}
}
