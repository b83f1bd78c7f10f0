package raftfsm

import (
	"slices"
	"time"
)

// Clocks holds recent samples of the voters' wall clocks.
type Clocks struct {
	Voters int // number of voters in the configuration
	// Walls holds the known clocks in any order, including this node's if it is a voter. Each is
	// the time since the Unix epoch minus this node's clock.Boot.
	Walls []time.Duration
}

const (
	// tolerance is the largest difference at which two clocks are considered to agree. Differences
	// up to this size are corrected without delay. A larger one means that a clock is wrong or has
	// jumped.
	tolerance = time.Second
	// Slewing is limited to the elapsed time divided by slewDivisor, to bound the effect on TTLs.
	slewDivisor = 10
	// slewPeriod is the time over which a small difference is corrected. It is long so that noise
	// in individual readings barely moves cluster time.
	slewPeriod = 5 * time.Second
	// maxSlewInterval caps the time counted between two readings, so that cluster time does not
	// jump after the process was paused.
	maxSlewInterval = time.Second
	// stepDelay is how long a majority must agree on a difference larger than tolerance before
	// cluster time is corrected. The delay prevents sessions from expiring early when clocks are
	// adjusted one by one or are briefly wrong.
	stepDelay = time.Minute
)

// reading is a comparison of the voters' wall clocks with an estimate of cluster time.
type reading struct {
	known    bool // a majority of the clocks are known
	complete bool // all clocks are known
	// ahead is the difference between the median of all clocks and the estimate (median minus
	// estimate). If several medians are possible, because some clocks are unknown or the number of
	// clocks is even, the one nearest to the estimate is used.
	ahead time.Duration
	// agreed is set if a majority of all clocks are within tolerance of the median.
	agreed bool
}

// read compares the wall clocks with the estimated cluster time, which is clock.Boot plus offset.
//
// An unknown clock may show any time, so the median is lowest if all unknown clocks are far behind
// and highest if all are far ahead. The estimate is known to be wrong only if it lies outside that
// range. A single clock therefore never moves cluster time, even if others are unreachable.
func (c Clocks) read(offset time.Duration) reading {
	known := make([]time.Duration, 0, 8)
	for _, w := range c.Walls {
		known = append(known, w-offset)
	}
	slices.Sort(known)
	unknown := c.Voters - len(known)
	if c.Voters == 0 || unknown < 0 || len(known) <= c.Voters/2 {
		return reading{}
	}
	r := reading{known: true, complete: unknown == 0}
	lowest, highest := known[(c.Voters-1)/2-unknown], known[c.Voters/2]
	r.ahead = max(lowest, min(highest, 0))
	near := 0
	for _, ahead := range known {
		if (ahead - r.ahead).Abs() <= tolerance {
			near++
		}
	}
	r.agreed = near > c.Voters/2
	return r
}

// steering decides how to adjust cluster time toward the wall clocks. It never reads a clock
// itself.
type steering struct {
	at    time.Duration // clock.Boot of the last reading
	far   bool          // a majority agrees that cluster time is off by more than tolerance
	since time.Duration // clock.Boot when that agreement started
	// median is the median wall clock time, minus clock.Boot, as of the last reading that exceeded
	// tolerance.
	median    time.Duration
	following bool // cluster time is following that median
}

type correction struct {
	move    time.Duration // amount to add to the estimate
	waiting bool          // a majority just started to agree on a difference beyond tolerance
	step    bool          // the correction of a difference beyond tolerance starts now
}

// next returns the correction for reading r, taken when the estimate was boot+offset. A difference
// beyond tolerance is corrected only after a majority has agreed on it for the given wait time.
func (s *steering) next(boot, offset time.Duration, r reading, wait time.Duration) correction {
	elapsed := max(0, min(boot-s.at, maxSlewInterval))
	s.at = boot
	switch {
	case !r.agreed:
		s.far = false
		return correction{}
	case r.ahead.Abs() <= tolerance:
		s.far = false
		return correction{move: slew(r.ahead, elapsed)}
	}
	median, again := offset+r.ahead, s.far
	if !s.far || (median-s.median).Abs() > tolerance {
		s.far, s.following, s.since, again = true, false, boot, false
	}
	s.median = median
	if boot-s.since < wait {
		return correction{waiting: !again}
	}
	c := correction{step: !s.following, move: slew(r.ahead, elapsed)}
	s.following = true
	if r.ahead > 0 {
		c.move = r.ahead
	}
	return c
}

// slew returns how far to move the estimate, given its error and the elapsed time.
func slew(ahead, elapsed time.Duration) time.Duration {
	limit := elapsed / slewDivisor
	// Cannot overflow: both factors are bounded.
	part := int64(max(-slewPeriod, min(ahead, slewPeriod))) * int64(elapsed) / int64(slewPeriod)
	return max(-limit, min(time.Duration(part), limit))
}
