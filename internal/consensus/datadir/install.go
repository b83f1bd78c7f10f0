package datadir

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// CompleteInstall completes the installation of a leader's snapshot. raft first renames the
// snapshot and last removes the older log. If the node was killed in between, the log ends too
// early for the next entries, or has other entries than the leader's log, and raft would start with
// it and fail. restored reports whether the state machine now holds the newest snapshot.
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
		// If this snapshot were damaged raft would use the earlier one, without the entries between
		// them, which this node has acknowledged.
		return true, s.restore(newest.ID)
	}
	old, err := s.Logs.Outdated(newest)
	if err != nil || !old {
		return false, err
	}
	s.log.Info("completing the installation of a snapshot, which was interrupted", "snapshot", newest.ID)
	if err := s.restore(newest.ID); err != nil {
		s.log.Warn("cannot restore the snapshot; using the log and the previous snapshot", "err", err)
		return false, nil
	}
	return true, s.Logs.Clear()
}

// RemoveCorruptSnapshots removes the snapshots that raft could not begin with, of those that were there at the
// start. The older one with which it has begun, and the log behind that, replace them.
func (s *Dir) RemoveCorruptSnapshots(list []*raft.SnapshotMeta) {
	if names, err := s.Snapshots.RemoveNewer(list); len(names) > 0 || err != nil {
		s.log.Warn("snapshots were damaged; the node has begun with an older one and the log behind it", "removed", names, "err", err)
	}
}

func (s *Dir) restore(id string) error {
	_, from, err := s.Snapshots.Open(id)
	if err == nil {
		defer func() { _ = from.Close() }() // state machines close it themselves
		err = s.cfg.FSM.Restore(from)
	}
	if err != nil {
		return fmt.Errorf("snapshot %s cannot be restored: %w", id, err)
	}
	return nil
}
