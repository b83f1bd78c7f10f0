package pitr

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ops/backup"
)

// Feed gives the log and the state of this node to programs on other machines, which save them.
type Feed struct {
	raft *cluster.Node

	mu    sync.Mutex // held while a part is read
	from  *logSource
	state *backup.State // that a program reads; nil if none does
	at    int64         // how much of it was read
	idle  *time.Timer   // closes the state
}

var _ adminapi.BackupSource = (*Feed)(nil)

const (
	partBytes = 1 << 20
	// longestIdle is the time after which a state is closed that nobody reads any more. It takes space on
	// the disk.
	longestIdle = 5 * time.Minute
)

// errOtherReader is why a part of a state is refused.
var errOtherReader = errors.New("the state is not open any more: another program reads one, or this one was too slow")

// NewFeed returns a Feed that reads from l.
func NewFeed(l *Log) *Feed { return &Feed{raft: l.Raft, from: l.source()} }

// ReadLog returns committed entries. The log may have lost them, or not have them yet.
func (p *Feed) ReadLog(from uint64) (adminapi.LogChunk, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	part := adminapi.LogChunk{Cluster: p.raft.View().Cluster, Last: p.from.Last()}
	for size := 0; from <= part.Last && size < partBytes; from++ {
		e, err := p.from.Entry(from)
		if errors.Is(err, backup.ErrGone) {
			break
		}
		if err != nil {
			return part, err
		}
		part.Entries = append(part.Entries, adminapi.LogEntry{Term: e.Term, Type: e.Type, At: e.At, Data: e.Data})
		size += len(e.Data)
	}
	return part, nil
}

// ReadSnapshot returns the next part of a state.
func (p *Feed) ReadSnapshot(ctx context.Context, offset int64) (part adminapi.SnapshotChunk, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if offset == 0 {
		if err := p.open(ctx); err != nil {
			return part, err
		}
	}
	if p.state == nil || offset != p.at {
		return part, errOtherReader
	}
	p.idle.Reset(longestIdle)
	data := make([]byte, partBytes)
	n, err := io.ReadFull(p.state.Contents, data)
	p.at += int64(n)
	part = adminapi.SnapshotChunk{Index: p.state.Index, Term: p.state.Term, At: p.state.At, Data: data[:n]}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	if n == 0 || err != nil {
		err = errors.Join(err, p.closeLocked())
	}
	return part, err
}

// open opens the newest state. A program that still reads another one has to begin again.
func (p *Feed) open(ctx context.Context) error {
	err := p.closeLocked()
	if err == nil {
		p.state, err = p.from.State(ctx, false)
	}
	if err != nil {
		p.state = nil
		return err
	}
	p.at, p.idle = 0, time.AfterFunc(longestIdle, func() { _ = p.Close() }) // it was only read
	return nil
}

// Close closes the snapshot that is being read, if any.
func (p *Feed) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closeLocked()
}

func (p *Feed) closeLocked() error {
	if p.state == nil {
		return nil
	}
	p.idle.Stop()
	s := p.state
	p.state = nil
	return s.Contents.Close()
}
