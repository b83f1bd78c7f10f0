//go:build faults

package host

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// faultFile is the file in the data directory that is polled for faults to inject.
const faultFile = "faults.json"

const faultPoll = 20 * time.Millisecond

type faultPlan struct {
	WallOffset int64 `json:"wall_offset_ms"` // added to the wall clock
	BootOffset int64 `json:"boot_offset_ms"` // added to CLOCK_BOOTTIME

	// Store selects how appends fail: "hang", "eio", "enospc", or "fsync" (an error after the data
	// is written). If it is empty, appends succeed.
	Store      string `json:"store"`
	StoreDelay int64  `json:"store_delay_ms"` // delay before a log append
	StoreEvery int64  `json:"store_every_ms"` // minimum interval between delayed appends

	Free *int64 `json:"free_bytes"` // overrides the free disk space

	Cut   []string         `json:"cut"`      // nodes that this node cannot reach
	Delay map[string]int64 `json:"delay_ms"` // send delay for each node

	Flip *struct {
		DB  int    `json:"db"`
		Key string `json:"key"`
	} `json:"flip"` // value to corrupt each time the file changes
}

// Hooks injects faults in builds with the "faults" tag.
type Hooks struct {
	plan    atomic.Pointer[faultPlan]
	ctx     context.Context // done when the node stops; set before plan
	flip    func(db int, key []byte) bool
	delayed atomic.Int64 // monotonic time of the last delayed append, in ms
}

// Watch polls the fault file in dir until the node stops. flip corrupts a value and may be nil.
func (h *Hooks) Watch(n *Host, dir string, flip func(db int, key []byte) bool) {
	h.ctx, h.flip = n.Ctx, flip
	h.plan.Store(&faultPlan{})
	path := filepath.Join(dir, faultFile)
	last := h.reload(n, path, nil)
	n.Tasks.Go(func() {
		for clock.Sleep(h.ctx, faultPoll) {
			last = h.reload(n, path, last)
		}
	})
}

func (h *Hooks) reload(n *Host, path string, last []byte) []byte {
	text, err := os.ReadFile(path) //nolint:gosec // a fixed name in the data directory
	if err != nil || bytes.Equal(text, last) {
		if errors.Is(err, os.ErrNotExist) && last != nil {
			h.apply(n, &faultPlan{})
			return nil
		}
		return last
	}
	var plan faultPlan
	if err := json.Unmarshal(text, &plan); err != nil {
		return last // partially written; retry on the next poll
	}
	h.apply(n, &plan)
	return text
}

func (h *Hooks) apply(n *Host, plan *faultPlan) {
	clock.SetWallOffset(plan.WallOffset)
	clock.SetBootOffset(time.Duration(plan.BootOffset) * time.Millisecond)
	h.plan.Store(plan)
	// Tests wait for this line to know that the plan is active.
	n.Log.Warn("faults", "plan", fmt.Sprintf("%+v", *plan))
	if f := plan.Flip; f != nil && h.flip != nil {
		n.Log.Warn("faults", "flipped", h.flip(f.DB, []byte(f.Key)))
	}
}

// BeforeAppend injects a delay or a failure before a log append.
func (h *Hooks) BeforeAppend() error {
	plan := h.plan.Load()
	if plan == nil {
		return nil
	}
	if plan.StoreDelay > 0 && h.delayElapsed(plan.StoreEvery) {
		clock.Sleep(h.ctx, time.Duration(plan.StoreDelay)*time.Millisecond)
	}
	for h.plan.Load().Store == "hang" {
		if !clock.Sleep(h.ctx, faultPoll) {
			return ErrStopped
		}
	}
	switch h.plan.Load().Store {
	case "eio":
		return unix.EIO
	case "enospc":
		return unix.ENOSPC
	}
	return nil
}

// delayElapsed reports whether the interval between delays has elapsed, and if so restarts it.
func (h *Hooks) delayElapsed(every int64) bool {
	now := clock.System{}.Boot().Milliseconds()
	last := h.delayed.Load()
	return now-last >= every && h.delayed.CompareAndSwap(last, now)
}

// AfterAppend injects a failure after an append's data has been written.
func (h *Hooks) AfterAppend() error {
	if plan := h.plan.Load(); plan != nil && plan.Store == "fsync" {
		return fmt.Errorf("fsync: %w", unix.EIO)
	}
	return nil
}

// Partitioned sleeps for the peer's injected send delay and returns an error if an injected
// partition makes the peer unreachable.
func (h *Hooks) Partitioned(peer string) error {
	plan := h.plan.Load()
	if plan == nil {
		return nil
	}
	if d := plan.Delay[peer]; d > 0 {
		clock.Sleep(h.ctx, time.Duration(d)*time.Millisecond)
	}
	if slices.Contains(plan.Cut, peer) {
		return errors.New("partitioned by fault injection")
	}
	return nil
}

// Free returns the injected free disk space, or bytes if there is none.
func (h *Hooks) Free(bytes int64) int64 {
	if plan := h.plan.Load(); plan != nil && plan.Free != nil {
		return *plan.Free
	}
	return bytes
}
