package raftfsm

import (
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// clocks are the voters' wall clocks.
func (f *FSM) clocks() Clocks {
	if f.cfg.Clocks != nil {
		return f.cfg.Clocks()
	}
	return Clocks{Voters: 1, Walls: []time.Duration{clock.Wall(f.cfg.Clock)}}
}

// Observe records a cluster time (ms) that the confirmed master sent. It was asked for at the
// given clock.Boot. This node's estimate is trusted from then on: if the node becomes master, it
// does not need wall clocks.
func (f *FSM) Observe(clusterTime int64, asked time.Duration) { f.time.observe(clusterTime, asked) }

// Vouched records a cluster time (ms) that a replica whose TimeKnown is true sent. It was asked
// for at the given clock.Boot. It counts while this node's own TimeKnown is false.
func (f *FSM) Vouched(clusterTime int64, asked time.Duration) { f.time.vouched(clusterTime, asked) }

// TimeKnown reports whether Instant can be trusted. After a start it is false until another
// node has sent its time, or this one has become master.
func (f *FSM) TimeKnown() bool { return f.time.known() }

// Time is the present cluster time in ms, or this node's wall clock while TimeKnown is false.
func (f *FSM) Time() int64 {
	if !f.time.known() {
		return f.cfg.Clock.WallMilli()
	}
	return f.time.instant()
}

// ClusterClock is cluster time minus clock.Boot. Wall clocks are compared with it.
func (f *FSM) ClusterClock() time.Duration { return time.Duration(f.time.offset.Load()) }

// Dated reports whether this node has all that the stamp of an establishing entry can be made
// from, and whether it has enough for one. It is worth waiting a moment for more clocks: if the
// stamp is wrong, cluster time has to step later.
func (f *FSM) Dated() (all, enough bool) { return f.time.dated(f.clocks()) }

// Steering compares cluster time with the voters' wall clocks.
type Steering struct {
	// Ahead is how far the median of the wall clocks is ahead of cluster time. It is negative
	// if the median is behind, and 0 if too few clocks are known.
	Ahead time.Duration
	// Agreed says that a majority of the voters' wall clocks is within a second of the
	// median. Otherwise cluster time does not follow them.
	Agreed bool
}

// Steer compares cluster time with the voters' wall clocks. It must be called a few times a
// second. On the established master cluster time follows them:
//   - a difference of up to a second is made up for slowly, by at most a tenth of the time
//     that passes;
//   - a larger one is followed after a majority has agreed on it for a minute. Then cluster
//     time steps forward at once, or goes back slowly.
func (f *FSM) Steer() {
	r, c := f.time.steer(f.clocks())
	switch {
	case c.waiting:
		f.cfg.Log.Warn("a majority of the wall clocks agrees that cluster time is off; it will follow them unless they change",
			"off_by", r.ahead, "in", patience)
	case c.step && r.ahead > 0:
		f.cfg.Log.Warn("cluster time steps forward to a majority of the wall clocks", "by", r.ahead)
	case c.step:
		f.cfg.Log.Warn("cluster time is ahead of a majority of the wall clocks and runs slower by a tenth until they agree",
			"by", -r.ahead, "for", -r.ahead*slewPart)
	}
}

// Steering is the result of the last Steer.
func (f *FSM) Steering() Steering {
	r, _ := f.time.figures()
	return Steering{Ahead: r.ahead, Agreed: r.agreed}
}
