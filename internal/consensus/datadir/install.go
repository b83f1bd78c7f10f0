package datadir

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// CompleteInstall completes an interrupted snapshot installation. Raft first renames the snapshot
// and only then removes the old log. If the node was killed in between, the log has a gap or
// conflicts with the leader's log, and Raft would fail after starting. CompleteInstall reports
// whether the state machine now holds the newest snapshot.
func (s *Dir) CompleteInstall() (restored bool, err error) {
	list, err := s.Snapshots.List()
	if err != nil || len(list) == 0 {
		return false, err
	}
	newest := list[0]
	last, err := s.Logs.LastIndex()
	if err != nil {
		return false, err
	}
	if last == 0 && len(list) > 1 {
		// If this snapshot were corrupt, Raft would fall back to the previous one and lose the
		// acknowledged entries in between.
		return true, s.restore(newest.ID)
	}
	old, err := s.Logs.Outdated(newest)
	if err != nil || !old {
		return false, err
	}
	s.log.Info("completing interrupted snapshot installation", "snapshot", newest.ID)
	if err := s.restore(newest.ID); err != nil {
		s.log.Warn("failed to restore the snapshot; falling back to the log and the previous snapshot", "err", err)
		return false, nil
	}
	return true, s.Logs.Clear()
}

// RemoveCorruptSnapshots removes the listed snapshots that Raft failed to restore at startup. They
// are not needed, because Raft has restored an older snapshot and has the log that follows it.
func (s *Dir) RemoveCorruptSnapshots(list []*raft.SnapshotMeta) {
	if names, err := s.Snapshots.RemoveNewer(list); len(names) > 0 || err != nil {
		s.log.Warn("removed corrupt snapshots; started from an older snapshot and the log", "removed", names, "err", err)
	}
}

func (s *Dir) restore(id string) error {
	_, from, err := s.Snapshots.Open(id)
	if err == nil {
		defer func() { _ = from.Close() }() // the state machine may have closed it already
		err = s.opts.FSM.Restore(from)
	}
	if err != nil {
		return fmt.Errorf("restore snapshot %s: %w", id, err)
	}
	return nil
}
