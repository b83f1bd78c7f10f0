package node

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

// snapshots makes snapshots for SAVE and BGSAVE, and knows of all that were made.
type snapshots struct {
	clock clock.Clock
	raft  *cluster.Node
	fsm   *raftfsm.FSM

	mu      sync.Mutex
	running int                   // for clients
	last    respserver.SaveStatus // Running and Changes are left out
	applied uint64                // commands that were applied when the last one was made
}

var _ respserver.Persister = (*snapshots)(nil)

// newSnapshots knows of no snapshot. Its raft node is set before Save is called.
func newSnapshots(c clock.Clock, fsm *raftfsm.FSM) *snapshots {
	return &snapshots{
		clock: c, fsm: fsm,
		last: respserver.SaveStatus{LastUnix: c.WallMilli() / 1000, LastOK: true, LastSeconds: -1},
	}
}

// Save makes a snapshot and waits for it. It succeeds if nothing has changed since the last one.
func (s *snapshots) Save(ctx context.Context) error {
	s.count(1)
	defer s.count(-1)
	return s.raft.Snapshot(ctx)
}

func (s *snapshots) count(change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running += change
}

// made records the end of a snapshot.
func (s *snapshots) made(took time.Duration, err error) {
	applied := s.fsm.Stats().Commands
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last.LastOK = err == nil
	if err != nil {
		return
	}
	s.last.Saves++
	s.last.LastSeconds = int(took.Seconds())
	s.last.LastUnix = s.clock.WallMilli() / 1000
	s.applied = applied
}

// Status is what is known of snapshots.
func (s *snapshots) Status() respserver.SaveStatus {
	applied := s.fsm.Stats().Commands
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.last
	status.Running = s.running > 0
	status.Changes = int64(applied - s.applied)
	return status
}
