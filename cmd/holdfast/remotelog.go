package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/holdfast/holdfast/internal/ops/backup"
)

// remoteLog is the log of a running node, which is read with RAFT READ.
type remoteLog struct {
	ctx     context.Context // of all requests
	conn    *connection
	cluster string
	last    uint64         // the last committed entry, as the node has said first
	read    []backup.Entry // that the node has sent last
}

var _ backup.Source = (*remoteLog)(nil)

// errAnswer is an answer that is not of the expected form.
var errAnswer = errors.New("the server's answer cannot be understood")

// openLog asks a node for its cluster, and how far its log goes.
func openLog(ctx context.Context, conn *connection) (*remoteLog, error) {
	r := &remoteLog{ctx: ctx, conn: conn}
	last, err := r.ask(1)
	r.last = last
	return r, err
}

// ask reads entries from an index on. It returns the index of the last committed one.
func (r *remoteLog) ask(index uint64) (last uint64, err error) {
	reply, err := r.conn.do(r.ctx, "RAFT", "READ", strconv.FormatUint(index, 10))
	if err != nil {
		return 0, err
	}
	parts := reply.Elems()
	if len(parts) != 3 {
		return 0, errAnswer
	}
	r.cluster, r.read = string(parts[0].Bytes()), nil
	for i, entry := range parts[2].Elems() {
		fields := entry.Elems()
		if len(fields) != 4 {
			return 0, errAnswer
		}
		r.read = append(r.read, backup.Entry{
			Index: index + uint64(i), Term: uint64(fields[0].Int64()), Type: uint8(fields[1].Int64()),
			At: fields[2].Int64(), Data: fields[3].Bytes(),
		})
	}
	return uint64(parts[1].Int64()), nil
}

// Last is the index of the last entry that is to be saved.
func (r *remoteLog) Last() uint64 { return r.last }

// Entry returns an entry, and reads on if it has not been sent yet.
func (r *remoteLog) Entry(index uint64) (backup.Entry, error) {
	if len(r.read) == 0 || index < r.read[0].Index || index > r.read[len(r.read)-1].Index {
		if _, err := r.ask(index); err != nil {
			return backup.Entry{}, err
		}
	}
	if len(r.read) == 0 {
		return backup.Entry{}, backup.ErrGone
	}
	return r.read[index-r.read[0].Index], nil
}

// State has the node make a snapshot, and reads that.
func (r *remoteLog) State(context.Context, bool) (*backup.State, error) {
	s := &remoteState{log: r}
	err := s.next()
	if err != nil {
		return nil, err
	}
	// The log goes on meanwhile, and must reach the state.
	r.last = max(r.last, s.state.Index)
	s.state.Contents = s
	return &s.state, nil
}

// Past returns ErrGone: a running node sends only new states.
func (r *remoteLog) Past(uint64) (*backup.State, error) { return nil, backup.ErrGone }

// remoteState reads a state from a node.
type remoteState struct {
	log    *remoteLog
	state  backup.State
	offset int64
	rest   []byte
	ended  bool
}

// next gets the next part.
func (s *remoteState) next() error {
	reply, err := s.log.conn.do(s.log.ctx, "RAFT", "READ", "STATE", strconv.FormatInt(s.offset, 10))
	if err != nil {
		return fmt.Errorf("read the state: %w", err)
	}
	fields := reply.Elems()
	if len(fields) != 4 {
		return errAnswer
	}
	s.state.Index, s.state.Term, s.state.At = uint64(fields[0].Int64()), uint64(fields[1].Int64()), fields[2].Int64()
	s.rest = fields[3].Bytes()
	s.offset += int64(len(s.rest))
	s.ended = len(s.rest) == 0
	return nil
}

// Read reads on.
func (s *remoteState) Read(to []byte) (int, error) {
	if len(s.rest) == 0 && !s.ended {
		if err := s.next(); err != nil {
			return 0, err
		}
	}
	if s.ended {
		return 0, io.EOF
	}
	n := copy(to, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// Close does nothing: the node closes the state after a while.
func (s *remoteState) Close() error { return nil }
