package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

// Snapshots takes snapshots on demand, for SAVE and BGSAVE, and keeps statistics on all of the
// node's snapshots. It is safe for concurrent use.
type Snapshots struct {
	clock clock.Clock
	fsm   *raftfsm.FSM
	take  func(ctx context.Context) error

	mu      sync.Mutex
	running int                // calls to Save in progress
	last    nodeapi.SaveStatus // Status fills in the Running and Changes fields
	applied uint64             // number of applied commands at the last snapshot
}

var _ nodeapi.Persister = (*Snapshots)(nil)

// NewSnapshots returns a Snapshots that uses the given function to take snapshots.
func NewSnapshots(c clock.Clock, fsm *raftfsm.FSM, take func(context.Context) error) *Snapshots {
	return &Snapshots{
		clock: c, fsm: fsm, take: take,
		last: nodeapi.SaveStatus{LastUnix: c.WallMilli() / 1000, LastOK: true, LastSeconds: -1},
	}
}

// Save takes a snapshot and waits for it to complete. It succeeds even if nothing has changed since
// the last snapshot.
func (s *Snapshots) Save(ctx context.Context) error {
	s.count(1)
	defer s.count(-1)
	return s.take(ctx)
}

func (s *Snapshots) count(delta int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running += delta
}

// Observe records the outcome of a snapshot, whether or not Save started it.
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
	saves.Running = s.running > 0
	saves.Changes = int64(applied - s.applied)
	return saves
}
