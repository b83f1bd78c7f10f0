package cluster

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A node keeps old snapshots, and the log behind the oldest of them, for LogConfig.Keep. From them
// any state of that time can be made again. See docs/adr/0046-the-past.md.

// roomy reports whether the past may grow. The log must still have space until the next snapshot, and that snapshot,
// too: without it the log is not cut.
func (c *compaction) roomy() bool {
	dataset := c.host.cfg.Log.DatasetBytes()
	return c.space.AllowsRetention(max(c.host.cfg.Log.SnapshotBytes, dataset) + dataset)
}

// Times reads cluster time, ms, from what a node stores. The wall clock of a machine may jump, and must not
// decide what is old.
type Times interface {
	// Entry reads it from a command in the log.
	Entry(cmd []byte) (int64, error)
	// Snapshot reads from the beginning of a snapshot when it was made.
	Snapshot(from io.Reader) (int64, error)
}

// Reach is the cluster time, ms, from which on every state can be made again, and whether that is known.
func (n *Node) Reach() (at int64, known bool) { return n.compaction.reach() }

func (c *compaction) reach() (at int64, known bool) {
	const begun = 8 // entries within which a cluster has begun
	first, err := c.store.Disk.FirstIndex()
	if err != nil {
		return 0, false
	}
	for i := first; first == 1 && i < first+begun; i++ {
		var e raft.Log
		if c.store.Disk.GetLog(i, &e) != nil || e.Type != raft.LogCommand {
			continue
		}
		if at, err := c.host.cfg.Log.Times.Entry(e.Data); err == nil {
			return at, true
		}
	}
	list, err := c.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, false
	}
	if first == 0 { // only the newest snapshot is left
		first = list[0].Index + 1
	}
	for _, m := range slices.Backward(list) {
		if m.Index+1 >= first {
			at, err := c.madeAt(m)
			return at, err == nil
		}
	}
	return 0, false
}

// madeAt is the cluster time, ms, of a snapshot.
func (c *compaction) madeAt(m *raft.SnapshotMeta) (int64, error) {
	from, err := c.store.Snapshots.Peek(m)
	if err != nil {
		return 0, err
	}
	at, err := c.host.cfg.Log.Times.Snapshot(from)
	return at, errors.Join(err, from.Close())
}

// recent is how many snapshots of a list, the newest first, are so young that the time before them is wanted,
// too. One that cannot be read is as old as the one after it.
func (c *compaction) recent(list []*raft.SnapshotMeta) int {
	instants := make([]int64, len(list))
	for i, m := range list {
		at, err := c.madeAt(m)
		if err != nil && i > 0 {
			at = instants[len(list)-i]
		}
		instants[len(list)-1-i] = at
	}
	return clock.Recent(instants, c.host.cfg.Log.Keep.Milliseconds())
}

// kept is how many snapshots of a list are kept, the newest first. Without room for more it is half of
// them, so that the past becomes shorter with each snapshot.
func (c *compaction) kept(list []*raft.SnapshotMeta) int {
	first, err := c.store.Disk.FirstIndex()
	if err != nil {
		return len(list)
	}
	n, recent := min(raftlog.MinSnapshots, len(list)), c.recent(list)
	for n < len(list) && n <= recent && list[n].Index+1 >= first {
		n++
	}
	if !c.roomy() {
		n = max(n/2, min(raftlog.MinSnapshots, len(list)))
	}
	return n
}

// oldest is the first entry of the log that is kept for the past: the one behind the oldest snapshot,
// or the first of all while the cluster is young.
func (c *compaction) oldest() uint64 {
	list, err := c.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 1
	}
	last := list[len(list)-1]
	if first, err := c.store.Disk.FirstIndex(); err == nil && first == 1 && c.recent(list) == len(list) && c.roomy() {
		return 1
	}
	return last.Index + 1
}

// keepPast says to the stores what to keep. It is called before raft starts.
func (c *compaction) keepPast() error {
	if c.host.cfg.Log.Keep == 0 {
		return nil
	}
	c.store.Snapshots.Keep = c.kept
	list, err := c.store.Snapshots.List()
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	last, err := c.store.Disk.LastIndex()
	if err != nil || len(list) == 0 || last < list[0].Index { // see CompleteInstall
		return err
	}
	// raft sees the log behind the second snapshot, which it uses if the newest one is damaged.
	if len(list) > 1 {
		c.store.Logs.Hide(list[1].Index)
	} else {
		c.store.Logs.Hide(list[0].Index - min(list[0].Index, minTrailing))
	}
	return nil
}
