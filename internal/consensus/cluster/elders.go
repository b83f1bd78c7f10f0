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

// The log of a node that was added, or was away for long, begins behind the snapshot that it was sent. If
// that node becomes master, backups may still lack entries from before: their store was down meanwhile.
// Another node has these entries.

// kindEntries is the kind of connections on which a node asks another one for old entries.
const kindEntries = "entries"

const (
	entriesBytes = 8 << 20 // of entries in an answer, unless one of them is larger
	entriesBound = 30 * time.Second
)

// elders are the other nodes, as far as their logs go back further than that of this one. It is safe for
// concurrent use.
type elders struct {
	net *network

	mu   sync.Mutex // held while a node is asked
	read []raft.Log // what it has sent, and nobody has wanted yet
}

// Entry reads a committed entry for a backup, however old it is, from this node's log or from that of
// another one. If nobody who answers has it, the error is raft.ErrLogNotFound. The data must not be changed.
func (n *Node) Entry(index uint64, into *raft.Log) error {
	err := n.store.Logs.Past(index, into)
	if !errors.Is(err, raft.ErrLogNotFound) || index > n.Committed() {
		return err
	}
	return n.elders.entry(n.ctx, index, into)
}

func (e *elders) entry(ctx context.Context, index uint64, into *raft.Log) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.read) == 0 || index < e.read[0].Index || index > e.read[len(e.read)-1].Index {
		e.read = nil
		for _, p := range e.net.roster.others() {
			read, err := e.ask(ctx, p, index)
			if err != nil {
				e.net.host.log.Debug("no old entries from another node", "node", p.id, "index", index, "err", err)
				continue
			}
			e.read = read
			break
		}
	}
	if len(e.read) == 0 {
		return raft.ErrLogNotFound
	}
	e.read = e.read[index-e.read[0].Index:]
	*into = e.read[0]
	if len(e.read) == 1 {
		e.read = nil // it may be large
	}
	return nil
}

// ask asks one node for entries from an index on. There is at least one, or an error.
func (e *elders) ask(ctx context.Context, p *peer, index uint64) (list []raft.Log, err error) {
	ctx, cancel := context.WithTimeout(ctx, entriesBound)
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

// serveEntries sends committed entries.
func (n *Node) serveEntries(c *peerconn.Conn) {
	defer closeConn(c)
	defer time.AfterFunc(entriesBound, func() { closeConn(c) }).Stop()
	question := make([]byte, 8)
	if _, err := io.ReadFull(c, question); err != nil {
		return
	}
	list, size := []raft.Log{}, 0
	for index := binary.BigEndian.Uint64(question); index <= n.Committed() && size < entriesBytes; index++ {
		var e raft.Log
		if n.store.Logs.Past(index, &e) != nil {
			break
		}
		list, size = append(list, e), size+len(e.Data)
	}
	_ = gob.NewEncoder(c).Encode(list) // it fails if the other node has gone
}
