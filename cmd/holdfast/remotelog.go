package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/holdfast/holdfast/internal/ops/backup"
)

// remoteLog reads a running node's log with RAFT READ.
type remoteLog struct {
	ctx     context.Context // applies to all requests
	conn    *connection
	cluster string
	last    uint64 // index of the last entry to save; initially the node's commit index
	batch   []backup.Entry
}

var _ backup.Source = (*remoteLog)(nil)

var errMalformedReply = errors.New("malformed reply from the server")

// openLog returns a remoteLog for conn, after fetching the node's cluster ID and commit index.
func openLog(ctx context.Context, conn *connection) (*remoteLog, error) {
	r := &remoteLog{ctx: ctx, conn: conn}
	last, err := r.fetch(1)
	r.last = last
	return r, err
}

// fetch reads a batch of entries starting at index and returns the commit index.
func (r *remoteLog) fetch(index uint64) (last uint64, err error) {
	reply, err := r.conn.Do(r.ctx, "RAFT", "READ", strconv.FormatUint(index, 10))
	if err != nil {
		return 0, err
	}
	parts := reply.Elems()
	if len(parts) != 3 {
		return 0, errMalformedReply
	}
	r.cluster, r.batch = string(parts[0].Bytes()), nil
	for i, entry := range parts[2].Elems() {
		fields := entry.Elems()
		if len(fields) != 4 {
			return 0, errMalformedReply
		}
		r.batch = append(r.batch, backup.Entry{
			Index: index + uint64(i), Term: uint64(fields[0].Int64()), Type: uint8(fields[1].Int64()),
			At: fields[2].Int64(), Data: fields[3].Bytes(),
		})
	}
	return uint64(parts[1].Int64()), nil
}

// Last returns the index of the last entry to save.
func (r *remoteLog) Last() uint64 { return r.last }

// Entry returns the entry at index, fetching a new batch if necessary.
func (r *remoteLog) Entry(index uint64) (backup.Entry, error) {
	if len(r.batch) == 0 || index < r.batch[0].Index || index > r.batch[len(r.batch)-1].Index {
		if _, err := r.fetch(index); err != nil {
			return backup.Entry{}, err
		}
	}
	if len(r.batch) == 0 {
		return backup.Entry{}, backup.ErrGone
	}
	return r.batch[index-r.batch[0].Index], nil
}

// Snapshot makes the node take a snapshot and returns a reader for it.
func (r *remoteLog) Snapshot(context.Context, bool) (*backup.Snapshot, error) {
	s := &remoteSnapshot{log: r}
	err := s.next()
	if err != nil {
		return nil, err
	}
	// The snapshot may be newer than r.last, and the saved log must reach the snapshot's index.
	r.last = max(r.last, s.state.Index)
	s.state.Contents = s
	return &s.state, nil
}

// SnapshotBefore returns ErrGone, because a running node serves only new snapshots.
func (r *remoteLog) SnapshotBefore(uint64) (*backup.Snapshot, error) { return nil, backup.ErrGone }

// remoteSnapshot streams a snapshot from a node.
type remoteSnapshot struct {
	log    *remoteLog
	state  backup.Snapshot
	offset int64
	rest   []byte
	done   bool
}

func (s *remoteSnapshot) next() error {
	// The node takes a snapshot before it returns the first chunk.
	do := s.log.conn.Do
	if s.offset == 0 {
		do = s.log.conn.DoSlow
	}
	reply, err := do(s.log.ctx, "RAFT", "READ", "STATE", strconv.FormatInt(s.offset, 10))
	if err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}
	fields := reply.Elems()
	if len(fields) != 4 {
		return errMalformedReply
	}
	s.state.Index, s.state.Term, s.state.At = uint64(fields[0].Int64()), uint64(fields[1].Int64()), fields[2].Int64()
	s.rest = fields[3].Bytes()
	s.offset += int64(len(s.rest))
	s.done = len(s.rest) == 0
	return nil
}

func (s *remoteSnapshot) Read(to []byte) (int, error) {
	if len(s.rest) == 0 && !s.done {
		if err := s.next(); err != nil {
			return 0, err
		}
	}
	if s.done {
		return 0, io.EOF
	}
	n := copy(to, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// Close does nothing; the node releases the snapshot after a timeout.
func (s *remoteSnapshot) Close() error { return nil }
