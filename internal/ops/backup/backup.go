// Package backup stores cluster snapshots and logs in a directory or an S3 bucket. It treats their
// contents as opaque.
//
// A backup is a contiguous history: it starts with a snapshot and is extended with log files. Later
// snapshots are added periodically to speed up restores. Each file name describes the file's
// contents and identifies its predecessor, so there is no index that could become inconsistent. See
// docs/adr/0047-backups.md.
package backup

import (
	"context"
	"errors"
	"io"
)

// Entry is a committed log entry.
type Entry struct {
	Index, Term uint64
	Type        uint8 // a raft.LogType
	Data        []byte
	At          int64 // cluster time in ms; 0 if the entry has none
}

// Snapshot is a complete copy of the replicated state.
type Snapshot struct {
	Index, Term uint64 // position of the last included entry; 0 for the empty initial state
	At          int64  // cluster time in ms
	Contents    io.ReadCloser
}

// Source provides a node's log and snapshots.
type Source interface {
	// Last returns the index of the last committed entry.
	Last() uint64
	// Entry reads a committed entry. It returns ErrGone if the entry is not in the log.
	Entry(index uint64) (Entry, error)
	// Snapshot opens the most recent snapshot possible. The caller must close its contents. If
	// again is true, the previous snapshot could not be saved, and the source may return the same
	// one to avoid the cost of taking another.
	Snapshot(ctx context.Context, again bool) (*Snapshot, error)
	// SnapshotBefore opens the last retained snapshot before index or, if there is none, the first
	// one after it. The caller must close its contents. SnapshotBefore returns ErrGone if the log
	// does not reach back to any retained snapshot.
	SnapshotBefore(index uint64) (*Snapshot, error)
}

// Errors returned when reading and saving.
var (
	// ErrGone is returned when an entry is no longer in the log.
	ErrGone = errors.New("entry is no longer in the log")
	// ErrCorrupt is returned when a file's contents differ from what was written.
	ErrCorrupt = errors.New("corrupt backup")
	// ErrConflict is returned when the location holds a backup that has the cluster's ID but does
	// not belong to its log.
	ErrConflict = errors.New("the backup location holds a different history under this cluster's ID")
)
