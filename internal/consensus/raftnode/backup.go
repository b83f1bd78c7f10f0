package raftnode

import (
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/durable"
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

// Pacer returns the Pacer through which background I/O yields to the node's log.
func (n *Node) Pacer() *durable.Pacer { return n.pacer }

// Committed returns this node's commit index, or 0 before Raft starts.
func (n *Node) Committed() uint64 { return n.host.Committed() }

// If a node was added later or was down for a long time, its log starts after the snapshot that it
// received. If it then becomes master, it may need earlier entries to bring the backup up to date
// after an outage of the backup target. It fetches those entries from a peer.

const (
	entriesBytes   = 8 << 20 // response size limit; a larger entry is sent alone
	entriesTimeout = 30 * time.Second
)

// backfill holds the state of fetches from peers.
type backfill struct {
	mu       sync.Mutex // held during a fetch
	buffered []raft.Log // entries fetched but not yet consumed
}

// Entry reads a committed entry of any age from the local log or a peer's log.
// It returns raft.ErrLogNotFound if no reachable node has the entry. The data must not be modified.
func (n *Node) Entry(index uint64, into *raft.Log) error {
	err := n.readPaced(index, into)
	if !errors.Is(err, raft.ErrLogNotFound) || index > n.host.Committed() {
		return err
	}
	b := &n.backfill
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.buffered) == 0 || index < b.buffered[0].Index || index > b.buffered[len(b.buffered)-1].Index {
		b.buffered = nil
		for _, p := range n.roster.Others() {
			read, err := n.fetchEntries(n.host.Ctx, p, index)
			if err != nil {
				n.host.Log.Debug("failed to fetch old entries from peer", "node", p.ID, "index", index, "err", err)
				continue
			}
			b.buffered = read
			break
		}
	}
	if len(b.buffered) == 0 {
		return raft.ErrLogNotFound
	}
	b.buffered = b.buffered[index-b.buffered[0].Index:]
	*into = b.buffered[0]
	if len(b.buffered) == 1 {
		b.buffered = nil // release a possibly large entry
	}
	return nil
}

// readPaced reads an entry of any age from the local log, as background I/O.
func (n *Node) readPaced(index uint64, into *raft.Log) error {
	if err := n.store.Logs.ReadRetained(index, into); err != nil {
		return err
	}
	n.pacer.Pace(len(into.Data))
	return nil
}

// fetchEntries asks p for the entries from index on. It returns at least one entry or an error.
func (n *Node) fetchEntries(ctx context.Context, p *roster.Peer, index uint64) (list []raft.Log, err error) {
	ctx, cancel := context.WithTimeout(ctx, entriesTimeout)
	defer cancel()
	c, err := n.net.Dial(ctx, p, peernet.KindEntries)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if _, err := c.Write(binary.BigEndian.AppendUint64(nil, index)); err != nil {
		return nil, err
	}
	if err := gob.NewDecoder(io.LimitReader(c, 2*raftlog.MaxEntry)).Decode(&list); err != nil {
		return nil, err
	}
	for i := range list {
		if err := raftlog.Check(&list[i], index+uint64(i)); err != nil {
			return nil, fmt.Errorf("entry %d: %w", index+uint64(i), err)
		}
	}
	if len(list) == 0 {
		return nil, raft.ErrLogNotFound
	}
	return list, nil
}

// serveEntries answers a peer's request for entries.
func (n *Node) serveEntries(c *peerconn.Conn) {
	defer c.Close()
	defer time.AfterFunc(entriesTimeout, func() { _ = c.Close() }).Stop()
	request := make([]byte, 8)
	if _, err := io.ReadFull(c, request); err != nil {
		return
	}
	list, size := []raft.Log{}, 0
	for index := binary.BigEndian.Uint64(request); index <= n.host.Committed() && size < entriesBytes; index++ {
		var entry raft.Log
		if n.readPaced(index, &entry) != nil {
			break
		}
		list, size = append(list, entry), size+len(entry.Data)
	}
	_ = gob.NewEncoder(c).Encode(list) // fails only if the peer has disconnected
}
