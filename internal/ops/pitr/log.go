// Package pitr implements continuous backups, point-in-time recovery and disaster recovery.
// Scheduler and Feed read the log of a running node; Offline works on the files of a stopped node
// and on backups. The backup format is defined in package backup.
package pitr

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/raftfsm"
)

// Log provides access to the committed log and the snapshots of a running node.
type Log struct {
	Raft    *raftnode.Node
	FSM     *raftfsm.FSM
	Table   *command.Table
	Skipped func(term, index uint64) []int // returns the units of an entry that RAFT SKIP has skipped
}

// source returns a reader that stops at the last applied entry, because a later entry may contain a
// request that crashes the node and has not been skipped yet.
func (l *Log) source() *logSource {
	return &logSource{
		last: func() uint64 {
			return min(l.Raft.Committed(), max(l.FSM.Applied(), l.Raft.Stats().SnapshotIndex))
		},
		entry:    withSkips(l.Raft.Entry, l.Skipped, l.Table),
		newest:   l.Raft.OpenSnapshot,
		before:   l.Raft.OpenSnapshotBefore,
		redactor: raftfsm.NewRedactor(l.Table.ByName),
	}
}

// logSource implements backup.Source for a node's log. It is not safe for concurrent use, except
// that Snapshot may overlap with the other methods.
type logSource struct {
	last  func() uint64
	entry readEntry
	// Both snapshot functions return nil metadata if there is no snapshot.
	newest   func(ctx context.Context, again bool) (*raft.SnapshotMeta, io.ReadCloser, error)
	before   func(index uint64) (*raft.SnapshotMeta, io.ReadCloser, error)
	redactor *raftfsm.Redactor
}

var _ backup.Source = (*logSource)(nil)

func (s *logSource) Last() uint64 { return s.last() }

// Entry reads an entry and redacts the payloads of published messages.
func (s *logSource) Entry(index uint64) (backup.Entry, error) {
	e, err := s.unredacted(index)
	if err == nil && raft.LogType(e.Type) == raft.LogCommand {
		e.Data, err = s.redactor.Redact(e.Data)
	}
	return e, err
}

func (s *logSource) unredacted(index uint64) (backup.Entry, error) {
	var from raft.Log
	if err := s.entry(index, &from); err != nil {
		if errors.Is(err, raft.ErrLogNotFound) {
			err = backup.ErrGone
		}
		return backup.Entry{}, err
	}
	e := backup.Entry{Index: from.Index, Term: from.Term, Type: uint8(from.Type)}
	if from.Type != raft.LogCommand {
		return e, nil // backups do not record membership
	}
	var err error
	e.Data = from.Data
	e.At, err = raftfsm.EntryTime(from.Data)
	return e, err
}

// Snapshot opens the newest snapshot, or the empty initial state if there is none.
func (s *logSource) Snapshot(ctx context.Context, again bool) (*backup.Snapshot, error) {
	return s.wrap(s.newest(ctx, again))
}

func (s *logSource) SnapshotBefore(index uint64) (*backup.Snapshot, error) {
	return s.wrap(s.before(index))
}

func (s *logSource) wrap(m *raft.SnapshotMeta, contents io.ReadCloser, err error) (*backup.Snapshot, error) {
	if err != nil {
		return nil, err
	}
	if m == nil {
		return s.initialState()
	}
	var head bytes.Buffer
	at, err := raftfsm.SnapshotTime(io.TeeReader(contents, &head))
	if err != nil {
		return nil, errors.Join(err, contents.Close())
	}
	return &backup.Snapshot{Index: m.Index, Term: m.Term, At: at, Contents: struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&head, contents), contents}}, nil
}

func (s *logSource) initialState() (*backup.Snapshot, error) {
	for index := uint64(1); ; index++ {
		e, err := s.unredacted(index)
		if err != nil {
			return nil, err
		}
		if e.At != 0 {
			return &backup.Snapshot{At: e.At, Contents: io.NopCloser(bytes.NewReader(nil))}, nil
		}
	}
}

type readEntry func(index uint64, into *raft.Log) error

func withSkips(
	read readEntry, skipped func(term, index uint64) []int, table *command.Table,
) readEntry {
	return func(index uint64, e *raft.Log) error {
		err := read(index, e)
		if err == nil {
			e.Data, err = raftfsm.MarkSkipped(table.ByName, e.Data, skipped(e.Term, e.Index))
		}
		return err
	}
}
