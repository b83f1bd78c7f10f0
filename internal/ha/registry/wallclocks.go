package registry

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
)

const (
	// maxSkew is how far a wall clock may differ from cluster time without a warning. If an
	// application computes expire times from a skewed clock, they are off by the same amount.
	maxSkew = time.Second
	// skewWarnInterval is the minimum time between warnings about the same clock.
	skewWarnInterval = time.Minute
)

// WallClocks steers cluster time toward the voters' wall clocks and warns about skewed clocks.
type WallClocks struct {
	log   *slog.Logger
	self  string // node ID
	peers func() probe.Clocks
	fsm   *raftfsm.FSM
	clock clock.Clock
	beat  chan struct{}

	warned map[string]time.Duration // time of the last warning, by node ID; owned by Run
}

// NewWallClocks returns a WallClocks for the node with the given ID. The peers function returns the
// latest clock readings.
func NewWallClocks(log *slog.Logger, self string, c clock.Clock, fsm *raftfsm.FSM, peers func() probe.Clocks) *WallClocks {
	return &WallClocks{
		log: log, self: self, clock: c, fsm: fsm, peers: peers,
		beat: make(chan struct{}, 1), warned: map[string]time.Duration{},
	}
}

// Beat triggers a check of the clocks. It does not block.
func (w *WallClocks) Beat() { wake.Notify(w.beat) }

// Voters returns the voters' latest wall clock readings.
func (w *WallClocks) Voters() raftfsm.Clocks {
	readings := w.peers()
	c := raftfsm.Clocks{Voters: readings.Voters, Walls: make([]time.Duration, len(readings.Reported))}
	for i := range readings.Reported {
		c.Walls[i] = readings.Reported[i].Wall
	}
	return c
}

// Skew is the amount by which a node's wall clock is ahead of cluster time.
type Skew struct {
	ID    string
	Ahead time.Duration
}

// Skews returns the skew of each reachable voter, or nil if cluster time is not known yet.
func (w *WallClocks) Skews() []Skew {
	if !w.fsm.TimeKnown() {
		return nil
	}
	readings, now := w.peers().Reported, w.fsm.ClusterClock()
	list := make([]Skew, len(readings))
	for i, c := range readings {
		list[i] = Skew{c.ID, c.Wall - now}
	}
	return list
}

// Run checks the clocks on every Beat until ctx is canceled.
func (w *WallClocks) Run(ctx context.Context, isMaster func() bool) error {
	for wake.Wait(ctx, w.beat) {
		w.fsm.Steer()
		w.warn(w.Skews(), isMaster())
	}
	return nil
}

// warn logs skewed clocks. A replica reports only its own clock, and the master reports all clocks.
func (w *WallClocks) warn(list []Skew, master bool) {
	now := w.clock.Boot()
	for _, s := range list {
		if s.ID != w.self && !master {
			continue
		}
		last, skewed := w.warned[s.ID]
		switch {
		case s.Ahead.Abs() <= maxSkew:
			if skewed {
				w.log.Info("wall clock is in sync with cluster time again", "node", s.ID)
				delete(w.warned, s.ID)
			}
		case !skewed || now-last >= skewWarnInterval:
			w.log.Warn("wall clock differs from cluster time; check time synchronization", "node", s.ID, "ahead", s.Ahead.Round(time.Millisecond))
			w.warned[s.ID] = now
		}
	}
}

// Await waits until cluster time is known well enough to timestamp an establishing entry, and
// returns false if ctx is done first. A node that has followed a master already knows the time.
// After a full cluster restart, the node needs clock readings from all voters or from a quorum
// whose clocks agree. After four election timeouts, it proceeds with whatever readings it has.
func (w *WallClocks) Await(ctx context.Context, election time.Duration) bool {
	if all, _ := w.fsm.ClockReadiness(); all {
		return true
	}
	until := w.clock.Boot() + 4*election
	for clock.Sleep(ctx, max(election/20, time.Millisecond)) {
		if all, enough := w.fsm.ClockReadiness(); all || enough && w.clock.Boot() >= until {
			return true
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		w.log.Warn("cannot become master yet: timed out waiting for wall clock readings from a quorum")
	}
	return false
}
