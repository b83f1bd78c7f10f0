package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

const (
	// skewLimit is how far a wall clock may be from cluster time before a warning. Deadlines
	// that applications compute by their own clock are wrong by as much.
	skewLimit = time.Second
	// skewPeriod is the time between two warnings of one clock.
	skewPeriod = time.Minute
)

// wallClocks has cluster time follow the wall clocks of the voters, and warns of those that are
// wrong.
type wallClocks struct {
	log    *slog.Logger
	self   string // the id of this node
	raft   *cluster.Node
	fsm    *raftfsm.FSM
	boot   func() time.Duration // clock.Boot
	master func() bool          // whether this node is the master
	beat   chan struct{}        // time has passed

	warned map[string]time.Duration // when a wrong clock was last warned of, by node; of run
}

// voters are the voters' wall clocks for the state machine.
func (w *wallClocks) voters() raftfsm.Clocks {
	heard := w.raft.Clocks()
	c := raftfsm.Clocks{Voters: heard.Voters, Walls: make([]time.Duration, len(heard.Heard))}
	for i := range heard.Heard {
		c.Walls[i] = heard.Heard[i].Wall
	}
	return c
}

// skew is how far a node's wall clock is ahead of cluster time.
type skew struct {
	id string
	by time.Duration
}

// skews are those of the voters that answer; none before cluster time is known.
func (w *wallClocks) skews() []skew {
	if !w.fsm.TimeKnown() {
		return nil
	}
	heard, now := w.raft.Clocks().Heard, w.fsm.ClusterClock()
	list := make([]skew, len(heard))
	for i, c := range heard {
		list[i] = skew{c.ID, c.Wall - now}
	}
	return list
}

// run looks at the clocks with every beat of the cluster until ctx ends.
func (w *wallClocks) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.beat:
		}
		w.fsm.Steer()
		w.warn(w.skews(), w.master())
	}
}

// warn warns of wall clocks that are far from cluster time. Each node warns of its own, the
// master of all.
func (w *wallClocks) warn(list []skew, master bool) {
	now := w.boot()
	for _, s := range list {
		if s.id != w.self && !master {
			continue
		}
		last, wrong := w.warned[s.id]
		switch {
		case s.by.Abs() <= skewLimit:
			if wrong {
				w.log.Info("a wall clock agrees with cluster time again", "node", s.id)
				delete(w.warned, s.id)
			}
		case !wrong || now-last >= skewPeriod:
			w.log.Warn("a wall clock is far from cluster time; set it right", "node", s.id, "ahead", s.by.Round(time.Millisecond))
			w.warned[s.id] = now
		}
	}
}

// await waits until an establishing entry can be stamped with cluster time. It returns false if
// ctx ends first. A node that followed a master knows cluster time. After a start of all nodes
// it needs their wall clocks: all of them, or a majority that agrees, or those that answer
// within four election timeouts.
func (w *wallClocks) await(ctx context.Context, election time.Duration) bool {
	if all, _ := w.fsm.Dated(); all {
		return true
	}
	until := w.boot() + 4*election
	for clock.Pause(ctx, max(election/20, time.Millisecond)) {
		if all, enough := w.fsm.Dated(); all || enough && w.boot() >= until {
			return true
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		w.log.Warn("leadership is not established: the wall clocks of a majority are not known")
	}
	return false
}
