package compaction

import (
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A node retains old snapshots for Config.Retention, together with the log since the oldest one.
// This allows point-in-time recovery to any state in that period.

// canRetainMore reports whether the retained history may grow. There must be enough space for the
// log to grow until the next snapshot. That snapshot must also fit, because the log cannot be
// truncated without it.
func (c *Compactor) canRetainMore() bool {
	dataset := c.cfg.DatasetBytes()
	return c.space.AllowsRetention(max(c.cfg.SnapshotBytes, dataset) + dataset)
}

// TimeReader extracts cluster time, in milliseconds, from stored data. Retention cannot rely on the
// wall clock, which may jump.
type TimeReader interface {
	// Entry returns the time of a logged command.
	Entry(cmd []byte) (int64, error)
	// Snapshot reads a snapshot's creation time from its header.
	Snapshot(from io.Reader) (int64, error)
}

// Horizon returns the earliest cluster time (in milliseconds) that is available for
// point-in-time recovery and whether that time is known.
func (c *Compactor) Horizon() (at int64, known bool) {
	const maxLeading = 8 // a new cluster's first command is within this many entries of the start
	first, err := c.store.Disk.FirstIndex()
	if err != nil || c.host.Ephemeral {
		return 0, false
	}
	for i := first; first == 1 && i < first+maxLeading; i++ {
		var e raft.Log
		if c.store.Disk.GetLog(i, &e) != nil || e.Type != raft.LogCommand {
			continue
		}
		if at, err := c.cfg.Times.Entry(e.Data); err == nil {
			return at, true
		}
	}
	list, err := c.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, false
	}
	if first == 0 { // only the newest snapshot remains
		first = list[0].Index + 1
	}
	for _, m := range slices.Backward(list) {
		if m.Index+1 >= first {
			at, err := c.store.Snapshots.Time(m, c.cfg.Times.Snapshot)
			return at, err == nil
		}
	}
	return 0, false
}

// countRecent returns how many snapshots in list (newest first) are within the retention period. An
// unreadable snapshot is assumed to have the same time as the next newer one.
func (c *Compactor) countRecent(list []*raft.SnapshotMeta) int {
	times := make([]int64, len(list))
	for i, m := range list {
		at, err := c.store.Snapshots.Time(m, c.cfg.Times.Snapshot)
		if err != nil && i > 0 {
			at = times[len(list)-i]
		}
		times[len(list)-1-i] = at
	}
	return clock.CountRecent(times, c.cfg.Retention.Milliseconds())
}

// countRetained returns how many snapshots in list to retain. The list is sorted newest first. If
// disk space is short, the count is halved, so the history shrinks with each snapshot.
func (c *Compactor) countRetained(list []*raft.SnapshotMeta) int {
	first, err := c.store.Disk.FirstIndex()
	if err != nil {
		return len(list)
	}
	n, recent := min(raftlog.MinSnapshots, len(list)), c.countRecent(list)
	for n < len(list) && n <= recent && list[n].Index+1 >= first {
		n++
	}
	if !c.canRetainMore() {
		n = max(n/2, min(raftlog.MinSnapshots, len(list)))
	}
	return n
}

// FirstRetained returns the first log index to retain. That is the index after the oldest snapshot,
// or 1 while the cluster is younger than the retention period.
func (c *Compactor) FirstRetained() uint64 {
	list, err := c.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 1
	}
	last := list[len(list)-1]
	if first, err := c.store.Disk.FirstIndex(); err == nil && first == 1 && c.countRecent(list) == len(list) && c.canRetainMore() {
		return 1
	}
	return last.Index + 1
}

// initRetention configures retention in the stores. It must be called before Raft starts.
func (c *Compactor) initRetention() error {
	if c.cfg.Retention == 0 {
		return nil
	}
	c.store.Snapshots.Keep = c.countRetained
	list, err := c.store.Snapshots.List()
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	last, err := c.store.Disk.LastIndex()
	// An outdated log is handled by CompleteInstall.
	if err != nil || len(list) == 0 || last < list[0].Index {
		return err
	}
	// Let Raft see only the log after the second-newest snapshot. Raft falls back to that snapshot
	// if the newest one is corrupt.
	if len(list) > 1 {
		c.store.Logs.Hide(list[1].Index)
	} else {
		c.store.Logs.Hide(list[0].Index - min(list[0].Index, MinTrailing))
	}
	return nil
}
