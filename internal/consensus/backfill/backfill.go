// Package backfill fetches from peers the entries that predate the local log.
package backfill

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

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// If a node was added later or was down for a long time, its log starts after the snapshot that it
// received. If it then becomes master, it may need earlier entries to bring the backup up to date
// after an outage of the backup target. It fetches those entries from a peer.

const (
	entriesBytes   = 8 << 20 // response size limit; a larger entry is sent alone
	entriesTimeout = 30 * time.Second
)

// Reader reads committed entries of any age. It is safe for concurrent use.
type Reader struct {
	host   *host.Host
	log    *raftlog.Log
	roster *roster.Roster
	net    *peernet.Network

	mu       sync.Mutex // held during a fetch
	buffered []raft.Log // entries fetched but not yet consumed
}

// New returns a Reader for the local log and the logs of the peers in r.
func New(h *host.Host, log *raftlog.Log, r *roster.Roster, n *peernet.Network) *Reader {
	return &Reader{host: h, log: log, roster: r, net: n}
}

// Entry reads a committed entry of any age from the local log or a peer's log.
// It returns raft.ErrLogNotFound if no reachable node has the entry. The data must not be modified.
func (r *Reader) Entry(index uint64, into *raft.Log) error {
	err := r.log.ReadRetained(index, into)
	if !errors.Is(err, raft.ErrLogNotFound) || index > r.host.Committed() {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.buffered) == 0 || index < r.buffered[0].Index || index > r.buffered[len(r.buffered)-1].Index {
		r.buffered = nil
		for _, p := range r.roster.Others() {
			read, err := r.fetch(r.host.Ctx, p, index)
			if err != nil {
				r.host.Log.Debug("failed to fetch old entries from peer", "node", p.ID, "index", index, "err", err)
				continue
			}
			r.buffered = read
			break
		}
	}
	if len(r.buffered) == 0 {
		return raft.ErrLogNotFound
	}
	r.buffered = r.buffered[index-r.buffered[0].Index:]
	*into = r.buffered[0]
	if len(r.buffered) == 1 {
		r.buffered = nil // release a possibly large entry
	}
	return nil
}

// fetch asks p for the entries starting at index. It returns at least one entry or an error.
func (r *Reader) fetch(ctx context.Context, p *roster.Peer, index uint64) (list []raft.Log, err error) {
	ctx, cancel := context.WithTimeout(ctx, entriesTimeout)
	defer cancel()
	c, err := r.net.Dial(ctx, p, peernet.KindEntries)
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

// Serve answers a peer's request for entries.
func (r *Reader) Serve(c *peerconn.Conn) {
	defer c.Close()
	defer time.AfterFunc(entriesTimeout, func() { _ = c.Close() }).Stop()
	request := make([]byte, 8)
	if _, err := io.ReadFull(c, request); err != nil {
		return
	}
	list, size := []raft.Log{}, 0
	for index := binary.BigEndian.Uint64(request); index <= r.host.Committed() && size < entriesBytes; index++ {
		var entry raft.Log
		if r.log.ReadRetained(index, &entry) != nil {
			break
		}
		list, size = append(list, entry), size+len(entry.Data)
	}
	_ = gob.NewEncoder(c).Encode(list) // fails only if the peer has disconnected
}
