package cluster

import (
	"context"
	"io"

	"github.com/hashicorp/raft"
)

// State makes a snapshot, unless nothing is new since the last one, and opens it for a backup. With again
// it makes none, and opens the last one.
func (n *Node) State(ctx context.Context, again bool) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if !again {
		if err := n.Snapshot(ctx); err != nil {
			return nil, nil, err
		}
	}
	return n.store.Snapshots.OpenNewest()
}

// Past opens the newest snapshot from before an entry, or else the oldest one, if the log leads on from
// there. The description is nil if there is none.
func (n *Node) Past(index uint64) (*raft.SnapshotMeta, io.ReadCloser, error) {
	first, err := n.store.Disk.FirstIndex()
	if err != nil {
		return nil, nil, err
	}
	return n.store.Snapshots.OpenPast(index, first)
}

// Committed is the index up to which this node knows entries to be committed, 0 before raft runs.
func (n *Node) Committed() uint64 {
	if r := n.raftNode(); r != nil {
		return r.CommitIndex()
	}
	return 0
}

// LogBytes counts the bytes of commands that were appended to the log.
func (n *Node) LogBytes() uint64 { return n.store.Logs.Stats().Bytes }
