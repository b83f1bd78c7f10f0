package sessions

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The nodes share a disk, possibly with other machines, so a disk stall delays all of them. The
// load generator detects stalls by probing the disk with its own writes.
const (
	// diskProbeInterval is the time between probe writes.
	diskProbeInterval = 20 * time.Millisecond
	// diskStallThreshold is the write latency at which the disk counts as stalled.
	diskStallThreshold = 10 * time.Millisecond
)

// diskStall is an interval on the testkit.Now clock during which a probe write was blocked.
type diskStall struct{ from, to time.Duration }

// watchDisk periodically writes and syncs 4 KiB to a file in dir until ctx is done.
func watchDisk(ctx context.Context, dir string, col *collector) error {
	f, err := os.CreateTemp(dir, "disk")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	page, tick := make([]byte, 4<<10), time.NewTicker(diskProbeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		col.startProbe(testkit.Now())
		_, err := f.WriteAt(page, 0)
		if err = errors.Join(err, f.Sync()); err != nil {
			return err
		}
		col.finishProbe(testkit.Now())
	}
}

func (c *collector) startProbe(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.probeStart = now
}

func (c *collector) finishProbe(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	record(c.mu.disk, now-c.mu.probeStart)
	if now-c.mu.probeStart >= diskStallThreshold {
		c.mu.stalls = append(c.mu.stalls, diskStall{c.mu.probeStart, now})
	}
	c.mu.probeStart = 0
}

// atStallLocked reports whether the disk stalled while a command was in flight.
func (c *collector) atStallLocked(due, done time.Duration) bool {
	if c.mu.probeStart != 0 && done-c.mu.probeStart >= diskStallThreshold {
		return true
	}
	for _, h := range c.mu.stalls {
		if due < h.to && done >= h.from {
			return true
		}
	}
	return false
}
