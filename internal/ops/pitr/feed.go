package pitr

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ops/backup"
)

// Feed serves this node's log and snapshots in chunks to remote backup clients. It is safe for
// concurrent use.
type Feed struct {
	raft *raftnode.Node

	from *logSource

	// Opening a snapshot can take minutes, which must not hold up a restore that follows the log.
	logMu    sync.Mutex       // held while entries are read
	mu       sync.Mutex       // held while the snapshot is opened or read
	snapshot *backup.Snapshot // snapshot being read, or nil
	offset   int64            // number of snapshot bytes read so far
	idle     *time.Timer      // closes an abandoned snapshot
}

var _ adminapi.BackupSource = (*Feed)(nil)

const (
	chunkBytes = 1 << 20
	// idleTimeout is how long a snapshot stays open without being read. An open snapshot occupies
	// disk space.
	idleTimeout = 5 * time.Minute
)

var errOtherReader = errors.New("the snapshot is no longer open: either another client has started reading a snapshot, or this client was idle for too long")

// NewFeed returns a Feed that reads from l.
func NewFeed(l *Log) *Feed { return &Feed{raft: l.Raft, from: l.source()} }

// ReadLog returns committed entries starting at the given index. The chunk is empty if the
// requested entries have been compacted or are not committed yet.
func (p *Feed) ReadLog(from uint64) (adminapi.LogChunk, error) {
	p.logMu.Lock()
	defer p.logMu.Unlock()
	chunk := adminapi.LogChunk{Cluster: p.raft.View().Cluster, Last: p.from.Last()}
	for size := 0; from <= chunk.Last && size < chunkBytes; from++ {
		e, err := p.from.Entry(from)
		if errors.Is(err, backup.ErrGone) {
			break
		}
		if err != nil {
			return chunk, err
		}
		chunk.Entries = append(chunk.Entries, adminapi.LogEntry{Term: e.Term, Type: e.Type, At: e.At, Data: e.Data})
		size += len(e.Data)
	}
	return chunk, nil
}

// ReadSnapshot returns the chunk at offset. Offset 0 opens the newest snapshot, which must then be
// read sequentially.
func (p *Feed) ReadSnapshot(ctx context.Context, offset int64) (chunk adminapi.SnapshotChunk, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if offset == 0 {
		if err := p.open(ctx); err != nil {
			return chunk, err
		}
	}
	if p.snapshot == nil || offset != p.offset {
		return chunk, errOtherReader
	}
	p.idle.Reset(idleTimeout)
	data := make([]byte, chunkBytes)
	n, err := io.ReadFull(p.snapshot.Contents, data)
	p.offset += int64(n)
	chunk = adminapi.SnapshotChunk{Index: p.snapshot.Index, Term: p.snapshot.Term, At: p.snapshot.At, Data: data[:n]}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	if n == 0 || err != nil {
		err = errors.Join(err, p.closeLocked())
	}
	return chunk, err
}

// open opens the newest snapshot. Any client that is still reading a previously opened snapshot
// must start over.
func (p *Feed) open(ctx context.Context) error {
	err := p.closeLocked()
	if err == nil {
		p.snapshot, err = p.from.Snapshot(ctx, false)
	}
	if err != nil {
		p.snapshot = nil
		return err
	}
	// The snapshot is read-only, so errors from closing it do not matter.
	p.offset, p.idle = 0, time.AfterFunc(idleTimeout, func() { _ = p.Close() })
	return nil
}

// Close closes the snapshot that is being read, if any.
func (p *Feed) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closeLocked()
}

func (p *Feed) closeLocked() error {
	if p.snapshot == nil {
		return nil
	}
	p.idle.Stop()
	s := p.snapshot
	p.snapshot = nil
	return s.Contents.Close()
}
