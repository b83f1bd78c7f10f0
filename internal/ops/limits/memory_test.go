package limits

import (
	"fmt"
	"log/slog"
	"runtime"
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
	m := NewMemory(slog.New(slog.DiscardHandler), config.NewSettings(c), state, false, nil)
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
