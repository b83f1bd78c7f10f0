package registry

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
)

const (
	// skewLimit is how far a wall clock may be from cluster time before a warning. Deadlines
	// that applications compute by their own clock are wrong by as much.
	maxSkew = time.Second
	// skewPeriod is the time between two warnings of one clock.
	skewWarnInterval = time.Minute
)

// wallClocks has cluster time follow the wall clocks of the voters, and warns of those that are
// wrong.
type WallClocks struct {
	log   *slog.Logger
	self  string // the id of this node
	peers func() cluster.Clocks
	fsm   *raftfsm.FSM
	clock clock.Clock
	beat  chan struct{} // time has passed

	warned map[string]time.Duration // when a wrong clock was last warned of, by node; of run
}

// NewWallClocks returns the WallClocks of node self. peers returns the latest clock readings.
func NewWallClocks(log *slog.Logger, self string, c clock.Clock, fsm *raftfsm.FSM, peers func() cluster.Clocks) *WallClocks {
	return &WallClocks{
		log: log, self: self, clock: c, fsm: fsm, peers: peers,
		beat: make(chan struct{}, 1), warned: map[string]time.Duration{},
	}
}

// Beat triggers a check of the clocks. It does not block.
func (w *WallClocks) Beat() { wake.Notify(w.beat) }

// voters are the voters' wall clocks for the state machine.
func (w *WallClocks) Voters() raftfsm.Clocks {
	heard := w.peers()
	c := raftfsm.Clocks{Voters: heard.Voters, Walls: make([]time.Duration, len(heard.Heard))}
	for i := range heard.Heard {
		c.Walls[i] = heard.Heard[i].Wall
	}
	return c
}

// skew is how far a node's wall clock is ahead of cluster time.
type Skew struct {
	ID    string
	Ahead time.Duration
}

// skews are those of the voters that answer; none before cluster time is known.
func (w *WallClocks) Skews() []Skew {
	if !w.fsm.TimeKnown() {
		return nil
	}
	heard, now := w.peers().Heard, w.fsm.ClusterClock()
	list := make([]Skew, len(heard))
	for i, c := range heard {
		list[i] = Skew{c.ID, c.Wall - now}
	}
	return list
}

// run looks at the clocks with every beat of the cluster until ctx ends.
func (w *WallClocks) Run(ctx context.Context, isMaster func() bool) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.beat:
		}
		w.fsm.Steer()
		w.warn(w.Skews(), isMaster())
	}
}

// warn warns of wall clocks that are far from cluster time. Each node warns of its own, the
// master of all.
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
				w.log.Info("a wall clock agrees with cluster time again", "node", s.ID)
				delete(w.warned, s.ID)
			}
		case !skewed || now-last >= skewWarnInterval:
			w.log.Warn("a wall clock is far from cluster time; set it right", "node", s.ID, "ahead", s.Ahead.Round(time.Millisecond))
			w.warned[s.ID] = now
		}
	}
}

// await waits until an establishing entry can be stamped with cluster time. It returns false if
// ctx ends first. A node that followed a master knows cluster time. After a start of all nodes
// it needs their wall clocks: all of them, or a majority that agrees, or those that answer
// within four election timeouts.
func (w *WallClocks) Await(ctx context.Context, election time.Duration) bool {
	if all, _ := w.fsm.Dated(); all {
		return true
	}
	until := w.clock.Boot() + 4*election
	for clock.Pause(ctx, max(election/20, time.Millisecond)) {
		if all, enough := w.fsm.Dated(); all || enough && w.clock.Boot() >= until {
			return true
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		w.log.Warn("leadership is not established: the wall clocks of a majority are not known")
	}
	return false
}
