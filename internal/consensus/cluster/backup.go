package cluster

import (
	"context"
	"io"

	"github.com/hashicorp/raft"
)

// OpenSnapshot opens the newest snapshot for a backup. Unless reuse is set, it first takes a
// snapshot if anything has changed since the last one.
func (n *Node) OpenSnapshot(ctx context.Context, reuse bool) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if !reuse {
		if err := n.Snapshot(ctx); err != nil {
			return nil, nil, err
		}
	}
	return n.store.Snapshots.OpenNewest()
}

// OpenSnapshotBefore opens the newest snapshot that precedes index, falling back to the oldest
// snapshot. A snapshot qualifies only if there is no gap between it and the log. If none qualifies,
// the returned metadata is nil.
func (n *Node) OpenSnapshotBefore(index uint64) (*raft.SnapshotMeta, io.ReadCloser, error) {
	first, err := n.store.Disk.FirstIndex()
	if err != nil {
		return nil, nil, err
	}
	return n.store.Snapshots.OpenBefore(index, first)
}

// Committed returns this node's commit index, or 0 before Raft starts.
func (n *Node) Committed() uint64 {
	if r := n.raftNode(); r != nil {
		return r.CommitIndex()
	}
	return 0
}

// LogBytes returns the total size of the commands appended to the log.
func (n *Node) LogBytes() uint64 { return n.store.Logs.Stats().Bytes }
