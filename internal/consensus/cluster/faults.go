//go:build faults

package cluster

import (
	"bytes"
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

// hooks injects faults in builds with the "faults" tag.
type hooks struct {
	plan    atomic.Pointer[faultPlan]
	done    <-chan struct{} // closed when the node stops; set before plan
	delayed atomic.Int64    // monotonic time of the last delayed append, in ms
}

func (h *hooks) watch(n *host) {
	h.done = n.ctx.Done()
	h.plan.Store(&faultPlan{})
	path := filepath.Join(n.cfg.Dir, faultFile)
	last := h.reload(n, path, nil)
	n.wg.Go(func() {
		tick := time.NewTicker(faultPoll)
		defer tick.Stop()
		for {
			select {
			case <-h.done:
				return
			case <-tick.C:
				last = h.reload(n, path, last)
			}
		}
	})
}

func (h *hooks) reload(n *host, path string, last []byte) []byte {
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

func (h *hooks) apply(n *host, plan *faultPlan) {
	clock.SetWallOffset(plan.WallOffset)
	clock.SetBootOffset(time.Duration(plan.BootOffset) * time.Millisecond)
	h.plan.Store(plan)
	// Tests wait for this line to know that the plan is active.
	n.log.Warn("faults", "plan", fmt.Sprintf("%+v", *plan))
	if f := plan.Flip; f != nil && n.cfg.Flip != nil {
		n.log.Warn("faults", "flipped", n.cfg.Flip(f.DB, []byte(f.Key)))
	}
}

func (h *hooks) wait(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-h.done:
	}
}

func (h *hooks) beforeAppend() error {
	plan := h.plan.Load()
	if plan == nil {
		return nil
	}
	if plan.StoreDelay > 0 && h.delayElapsed(plan.StoreEvery) {
		h.wait(time.Duration(plan.StoreDelay) * time.Millisecond)
	}
	for h.plan.Load().Store == "hang" {
		select {
		case <-h.done:
			return errClosed
		default:
			h.wait(faultPoll)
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
func (h *hooks) delayElapsed(every int64) bool {
	now := clock.System{}.Boot().Milliseconds()
	last := h.delayed.Load()
	return now-last >= every && h.delayed.CompareAndSwap(last, now)
}

// afterAppend injects a failure after an append's data has been written.
func (h *hooks) afterAppend() error {
	if plan := h.plan.Load(); plan != nil && plan.Store == "fsync" {
		return fmt.Errorf("fsync: %w", unix.EIO)
	}
	return nil
}

// partitioned sleeps for the peer's injected send delay and returns an error if an injected
// partition makes the peer unreachable.
func (h *hooks) partitioned(peer string) error {
	plan := h.plan.Load()
	if plan == nil {
		return nil
	}
	if d := plan.Delay[peer]; d > 0 {
		h.wait(time.Duration(d) * time.Millisecond)
	}
	if slices.Contains(plan.Cut, peer) {
		return errors.New("partitioned by fault injection")
	}
	return nil
}

func (h *hooks) free(bytes int64) int64 {
	if plan := h.plan.Load(); plan != nil && plan.Free != nil {
		return *plan.Free
	}
	return bytes
}
