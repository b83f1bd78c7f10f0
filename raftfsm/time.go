package raftfsm

import (
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

func (f *FSM) clocks() Clocks {
	if f.cfg.Clocks != nil {
		return f.cfg.Clocks()
	}
	return Clocks{Voters: 1, Walls: []time.Duration{clock.WallMinusBoot(f.cfg.Clock)}}
}

// ObserveMasterTime records a cluster time (ms) received from the confirmed master. requestedAt is
// the clock.Boot time of the request. This node's estimate is trusted from then on, so the node
// does not need wall clocks if it becomes the master.
func (f *FSM) ObserveMasterTime(clusterTime int64, requestedAt time.Duration) {
	f.time.observeMaster(clusterTime, requestedAt)
}

// ObservePeerTime is like ObserveMasterTime, but for a time received from a replica that knows
// cluster time (see TimeKnown). It does nothing once this node knows cluster time too.
func (f *FSM) ObservePeerTime(clusterTime int64, requestedAt time.Duration) {
	f.time.observePeer(clusterTime, requestedAt)
}

// TimeKnown reports whether Now can be trusted. After startup it is false until another node sends
// its time or this node becomes the master.
func (f *FSM) TimeKnown() bool { return f.time.isTrusted() }

// Time returns the current cluster time in ms. While TimeKnown is false, it returns the local wall
// clock time instead.
func (f *FSM) Time() int64 {
	if !f.time.isTrusted() {
		return f.cfg.Clock.WallMilli()
	}
	return f.time.now()
}

// ClusterClock returns cluster time minus clock.Boot, for comparison with wall clocks.
func (f *FSM) ClusterClock() time.Duration { return time.Duration(f.time.offset.Load()) }

// ClockReadiness reports what this node knows for choosing the timestamp of an establishing entry.
// enough is true if it can choose one, and all is true if no further information could improve the
// choice. It is worth waiting briefly for more clocks, because a wrong timestamp forces cluster
// time to step later.
func (f *FSM) ClockReadiness() (all, enough bool) { return f.time.readiness(f.clocks()) }

// Steering is a comparison of cluster time with the voters' wall clocks.
type Steering struct {
	// Ahead is the median wall clock minus cluster time, or 0 if too few clocks are known.
	Ahead time.Duration
	// Agreed is set if a majority of the voters' wall clocks are within one second of the median.
	// Cluster time follows the wall clocks only in that case.
	Agreed bool
}

// Steer compares cluster time with the voters' wall clocks. It must be called a few times per
// second. On the established master it also corrects cluster time:
//   - A difference of up to one second is slewed away, at no more than 10% of the elapsed time.
//   - A larger difference is corrected after a majority has agreed on it for a minute. Cluster time
//     then steps forward immediately or slews backward.
func (f *FSM) Steer() {
	r, c := f.time.steer(f.clocks())
	switch {
	case c.waiting:
		f.cfg.Log.Warn("cluster time differs from a majority of wall clocks and will be corrected if this persists",
			"off_by", r.ahead, "in", stepDelay)
	case c.step && r.ahead > 0:
		f.cfg.Log.Warn("stepping cluster time forward to match a majority of wall clocks", "by", r.ahead)
	case c.step:
		f.cfg.Log.Warn("cluster time is ahead of a majority of wall clocks; slowing cluster time by 10% until they catch up",
			"by", -r.ahead, "for", -r.ahead*slewDivisor)
	}
}

// Steering returns the result of the last call to Steer.
func (f *FSM) Steering() Steering {
	r, _ := f.time.stats()
	return Steering{Ahead: r.ahead, Agreed: r.agreed}
}
