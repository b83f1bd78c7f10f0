package raftlog

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Outdated reports whether the log is left over from before snapshot s was installed. Such a log
// ends before the snapshot's index or has a different term at that index.
func (l *Log) Outdated(s *raft.SnapshotMeta) (bool, error) {
	last, err := l.disk.LastIndex()
	if err != nil || last < s.Index {
		return last > 0, err
	}
	var e raft.Log
	err = l.read(s.Index, &e)
	if errors.Is(err, raft.ErrLogNotFound) {
		return false, nil // the log starts after the snapshot
	}
	return e.Term != s.Term, err
}

// Clear removes all entries atomically.
func (l *Log) Clear() error {
	first, err := l.disk.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.disk.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	return l.disk.DeleteRange(first, last)
}

// Continue appends e, the first entry of a new term, unless it is already present. If the log does
// not end just before e, it predates a snapshot and is cleared first.
func (l *Log) Continue(e *raft.Log) error {
	last, err := l.disk.LastIndex()
	if err != nil {
		return err
	}
	if last == e.Index {
		var existing raft.Log
		if err := l.disk.GetLog(last, &existing); err != nil || existing.Term == e.Term {
			return err
		}
	}
	if last != e.Index-1 {
		if err := l.Clear(); err != nil {
			return err
		}
	}
	return l.disk.StoreLog(e)
}
