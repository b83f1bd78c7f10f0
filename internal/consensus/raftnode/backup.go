package raftnode

import (
	"context"
	"io"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/compaction"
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

// LogBytes returns the total size of the commands appended to the log.
func (n *Node) LogBytes() uint64 { return n.store.Logs.Stats().Bytes }

// Snapshot takes a snapshot and truncates the log; see compaction.Compactor.Snapshot.
func (n *Node) Snapshot(ctx context.Context) error { return n.compaction.Snapshot(ctx) }

// Compactor returns the component that takes the node's snapshots.
func (n *Node) Compactor() *compaction.Compactor { return n.compaction }

// RecoveryHorizon returns the earliest cluster time (in milliseconds) that is available for
// point-in-time recovery and whether that time is known.
func (n *Node) RecoveryHorizon() (at int64, known bool) { return n.compaction.Horizon() }

// Committed returns this node's commit index, or 0 before Raft starts.
func (n *Node) Committed() uint64 { return n.host.Committed() }

// Entry reads a committed entry of any age for a backup; see backfill.Reader.Entry.
func (n *Node) Entry(index uint64, into *raft.Log) error { return n.backfill.Entry(index, into) }
