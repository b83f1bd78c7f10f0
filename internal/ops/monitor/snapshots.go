package monitor

import (
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

// Snapshots keeps statistics on the node's finished snapshots. It is safe for concurrent use.
type Snapshots struct {
	clock clock.Clock
	fsm   *raftfsm.FSM

	mu      sync.Mutex
	last    nodeapi.SaveStatus // Status fills in the Changes field
	applied uint64             // number of applied commands at the last snapshot
}

// NewSnapshots returns a Snapshots that has seen no snapshot yet.
func NewSnapshots(c clock.Clock, fsm *raftfsm.FSM) *Snapshots {
	return &Snapshots{
		clock: c, fsm: fsm,
		last: nodeapi.SaveStatus{LastUnix: c.WallMilli() / 1000, LastOK: true, LastSeconds: -1},
	}
}

// Observe records the outcome of a snapshot.
func (s *Snapshots) Observe(took time.Duration, err error) {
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

// Status returns the snapshot statistics.
func (s *Snapshots) Status() nodeapi.SaveStatus {
	applied := s.fsm.Stats().Commands
	s.mu.Lock()
	defer s.mu.Unlock()
	saves := s.last
	saves.Changes = int64(applied - s.applied)
	return saves
}
