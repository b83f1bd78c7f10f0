package raftlog

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Outdated reports whether the log is from before the installation of a leader's snapshot: it ends
// before the snapshot's last entry, or has another entry in its place.
func (l *Log) Outdated(s *raft.SnapshotMeta) (bool, error) {
	last, err := l.disk.LastIndex()
	if err != nil || last < s.Index {
		return last > 0, err
	}
	var e raft.Log
	err = l.read(s.Index, &e)
	if errors.Is(err, raft.ErrLogNotFound) {
		return false, nil // the log begins behind it
	}
	return e.Term != s.Term, err
}

// Clear removes all entries in one step.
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

// Continue appends the first entry of a new term, unless it is there already. A log that does not
// lead up to the entry is from before a snapshot, and is removed.
func (l *Log) Continue(e *raft.Log) error {
	last, err := l.disk.LastIndex()
	if err != nil {
		return err
	}
	if last == e.Index {
		var there raft.Log
		if err := l.disk.GetLog(last, &there); err != nil || there.Term == e.Term {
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
