package limits

import (
	"fmt"
	"log/slog"
	"runtime"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/store"
)

// Keys and values that came since the last look, as when a snapshot is restored, and that the last
// garbage collection has found, do not count twice: the node would refuse writes with half its memory
// free.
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
	if m.look(); state.Crowded() {
		t.Errorf("memory is short with %d of %d bytes in use", state.Used(), limit)
	}
}
