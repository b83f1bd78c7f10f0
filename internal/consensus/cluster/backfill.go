package cluster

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

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

// If a node was added later or was down for a long time, its log starts after the snapshot that it
// received. If it then becomes master, it may need earlier entries to bring the backup up to date
// after an outage of the backup target. It fetches those entries from a peer.

const kindEntries = "entries"

const (
	entriesBytes   = 8 << 20 // response size limit; a larger entry is sent alone
	entriesTimeout = 30 * time.Second
)

// logBackfill asks peers for entries that predate the local log. It is safe for concurrent use.
type logBackfill struct {
	net *network

	mu       sync.Mutex // held during a fetch
	buffered []raft.Log // entries fetched but not yet consumed
}

// Entry reads a committed entry of any age from the local log or a peer's log, for use in a backup.
// It returns raft.ErrLogNotFound if no reachable node has the entry. The data must not be modified.
func (n *Node) Entry(index uint64, into *raft.Log) error {
	err := n.store.Logs.ReadRetained(index, into)
	if !errors.Is(err, raft.ErrLogNotFound) || index > n.Committed() {
		return err
	}
	return n.backfill.entry(n.ctx, index, into)
}

func (e *logBackfill) entry(ctx context.Context, index uint64, into *raft.Log) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.buffered) == 0 || index < e.buffered[0].Index || index > e.buffered[len(e.buffered)-1].Index {
		e.buffered = nil
		for _, p := range e.net.roster.others() {
			read, err := e.fetch(ctx, p, index)
			if err != nil {
				e.net.host.log.Debug("failed to fetch old entries from peer", "node", p.id, "index", index, "err", err)
				continue
			}
			e.buffered = read
			break
		}
	}
	if len(e.buffered) == 0 {
		return raft.ErrLogNotFound
	}
	e.buffered = e.buffered[index-e.buffered[0].Index:]
	*into = e.buffered[0]
	if len(e.buffered) == 1 {
		e.buffered = nil // release a possibly large entry
	}
	return nil
}

// fetch asks p for the entries starting at index. It returns at least one entry or an error.
func (e *logBackfill) fetch(ctx context.Context, p *peer, index uint64) (list []raft.Log, err error) {
	ctx, cancel := context.WithTimeout(ctx, entriesTimeout)
	defer cancel()
	c, err := e.net.dial(ctx, p, kindEntries)
	if err != nil {
		return nil, err
	}
	defer closeConn(c)
	defer context.AfterFunc(ctx, func() { closeConn(c) })()
	if _, err := c.Write(binary.BigEndian.AppendUint64(nil, index)); err != nil {
		return nil, err
	}
	if err := gob.NewDecoder(io.LimitReader(c, 2*maxEntry)).Decode(&list); err != nil {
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

func (n *Node) serveEntries(c *peerconn.Conn) {
	defer closeConn(c)
	defer time.AfterFunc(entriesTimeout, func() { closeConn(c) }).Stop()
	request := make([]byte, 8)
	if _, err := io.ReadFull(c, request); err != nil {
		return
	}
	list, size := []raft.Log{}, 0
	for index := binary.BigEndian.Uint64(request); index <= n.Committed() && size < entriesBytes; index++ {
		var e raft.Log
		if n.store.Logs.ReadRetained(index, &e) != nil {
			break
		}
		list, size = append(list, e), size+len(e.Data)
	}
	_ = gob.NewEncoder(c).Encode(list) // fails only if the peer has disconnected
}
