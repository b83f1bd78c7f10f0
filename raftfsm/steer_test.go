package raftfsm

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// beat is the steering interval in tests. Fake clocks advance in whole milliseconds.
const beat = 60 * time.Millisecond

// master returns a fake clock and the cluster clock of an established master. The two clocks agree.
func master(t *testing.T) (*clock.Fake, *clusterClock) {
	t.Helper()
	c, s := newTestClock()
	s.applied(s.establishingTime(walls(c, 3, 0, 0, 0)))
	s.established()
	s.leading.Store(true)
	s.steer(walls(c, 3, 0, 0, 0))
	return c, s
}

// steerFor runs the steering for the duration d, with the wall clocks at the given offsets from the
// fake clock. It returns how far cluster time is then ahead of the fake clock.
func steerFor(c *clock.Fake, s *clusterClock, d time.Duration, voters int, ahead ...time.Duration) time.Duration {
	for range d / beat {
		c.Advance(beat)
		s.steer(walls(c, voters, ahead...))
	}
	return skewOf(c, s)
}

func skewOf(c *clock.Fake, s *clusterClock) time.Duration {
	return time.Duration(s.now()-c.WallMilli()) * time.Millisecond
}

func within(t *testing.T, what string, got, want, limit time.Duration) {
	t.Helper()
	if (got - want).Abs() > limit {
		t.Errorf("%s: cluster time is %v ahead, want %v within %v", what, got, want, limit)
	}
}

// The reading holds no matter what values the unknown clocks have.
func TestReadingHoldsForAnyUnknownClocks(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 7))
	far := []time.Duration{-1000 * time.Hour, 1000 * time.Hour}
	for range 20_000 {
		voters := 1 + r.IntN(7)
		seen := r.IntN(voters + 1)
		c := Clocks{Voters: voters}
		for range seen {
			c.Walls = append(c.Walls, time.Duration(r.Int64N(9)-4)*time.Second)
		}
		got := c.read(0)
		if got.known != (seen > voters/2) || got.complete != (seen == voters) {
			t.Fatalf("%d of %d clocks known: %+v", seen, voters, got)
		}
		if !got.known {
			if got != (reading{}) {
				t.Fatalf("%+v from %+v", got, c)
			}
			continue
		}
		full := Clocks{Voters: voters, Walls: append([]time.Duration(nil), c.Walls...)}
		low, high := complete(full, far[0]), complete(full, far[1])
		lowest, highest := low.sorted()[(voters-1)/2], high.sorted()[voters/2]
		want := max(lowest, min(highest, 0))
		if got.ahead != want {
			t.Fatalf("%+v: ahead %v, want %v", c, got.ahead, want)
		}
	}
}

// complete returns c with each unknown clock set to the value with.
func complete(c Clocks, with time.Duration) Clocks {
	walls := append([]time.Duration(nil), c.Walls...)
	for len(walls) < c.Voters {
		walls = append(walls, with)
	}
	return Clocks{Voters: c.Voters, Walls: walls}
}

func (c Clocks) sorted() []time.Duration {
	list := append([]time.Duration(nil), c.Walls...)
	for i := range list {
		for k := i; k > 0 && list[k] < list[k-1]; k-- {
			list[k], list[k-1] = list[k-1], list[k]
		}
	}
	return list
}

// One wrong clock never moves cluster time, no matter which node has it or which node is
// unreachable (P4).
func TestSingleClockCannotMoveClusterTime(t *testing.T) {
	for _, off := range []time.Duration{
		-time.Hour, -2 * time.Second, -900 * time.Millisecond, 900 * time.Millisecond, 2 * time.Second, time.Hour,
	} {
		for name, seen := range map[string][]time.Duration{
			"master's clock":   {off, 0, 0},
			"another's":        {0, 0, off},
			"one unreachable":  {0, off},
			"only clock known": {off},
		} {
			c, s := master(t)
			within(t, name, steerFor(c, s, 5*time.Minute, 3, seen...), 0, time.Millisecond)
			if _, steps := s.stats(); steps != 0 {
				t.Errorf("%s %v: %d steps", name, off, steps)
			}
		}
	}
}

func TestDisagreeingClocksDoNotMoveClusterTime(t *testing.T) {
	c, s := master(t)
	within(t, "scattered", steerFor(c, s, 5*time.Minute, 3, 3*time.Second, 10*time.Second, 20*time.Second), 0, time.Millisecond)
	within(t, "near and scattered", steerFor(c, s, time.Minute, 3, -time.Hour, 900*time.Millisecond, time.Hour), 0, time.Millisecond)
}

// Small differences in either direction are slewed away, and cluster time then tracks the wall
// clocks.
func TestSmallDifferencesAreSlewedAway(t *testing.T) {
	for _, off := range []time.Duration{-900 * time.Millisecond, -20 * time.Millisecond, 20 * time.Millisecond, 900 * time.Millisecond} {
		c, s := master(t)
		got := steerFor(c, s, 5*time.Second, 3, off, off, off)
		if off > 0 && got > off*3/4 || off < 0 && got < off*3/4 {
			t.Errorf("%v: moved by %v in five seconds: too fast", off, got)
		}
		within(t, "after a minute", steerFor(c, s, time.Minute, 3, off, off, off), off, 2*time.Millisecond)
	}
}

// Between two readings the estimate moves by at most a tenth of the elapsed time, unless a majority
// agreed on a step. Cluster time never decreases.
func TestSlewIsBoundedAndTimeNeverGoesBack(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 9))
	for range 200 {
		c, s := master(t)
		last := s.now()
		var off [3]time.Duration
		for range 500 {
			if r.IntN(20) == 0 {
				off[r.IntN(3)] = time.Duration(r.Int64N(int64(4*time.Second))) - 2*time.Second
			}
			passed := time.Duration(r.Int64N(int64(2 * beat)))
			if r.IntN(100) == 0 {
				passed = 10 * time.Second // the process was paused
			}
			c.Advance(passed)
			before := s.offset.Load()
			_, got := s.steer(walls(c, 3, off[:1+r.IntN(3)]...))
			moved := time.Duration(s.offset.Load() - before)
			if got.move != moved {
				t.Fatalf("moved by %v, want %v", moved, got.move)
			}
			if moved.Abs() > min(passed, maxSlewInterval)/slewDivisor && !got.step {
				t.Fatalf("moved by %v in %v", moved, passed)
			}
			now := s.now()
			if now < last {
				t.Fatalf("time went back from %d to %d", last, now)
			}
			last = now
		}
	}
}

// If a majority of the clocks stay more than a second ahead for a minute, cluster time steps
// forward once.
func TestLargeForwardDifferenceStepsAfterDelay(t *testing.T) {
	for name, seen := range map[string][]time.Duration{
		"all":                {time.Hour, time.Hour, time.Hour},
		"two of three":       {time.Hour, time.Hour, 0},
		"two, third unknown": {time.Hour + 300*time.Millisecond, time.Hour},
	} {
		c, s := master(t)
		within(t, name, steerFor(c, s, stepDelay-2*time.Second, 3, seen...), 0, 0)
		within(t, name, steerFor(c, s, 4*time.Second, 3, seen...), time.Hour, 300*time.Millisecond)
		steerFor(c, s, time.Minute, 3, seen...)
		if _, steps := s.stats(); steps != 1 {
			t.Errorf("%s: %d steps", name, steps)
		}
	}
}

// The step delay restarts when the clocks stop agreeing or agree on a different time. Briefly
// setting the clocks wrong therefore does not cause sessions to expire.
func TestAgreementMustLast(t *testing.T) {
	c, s := master(t)
	for range 10 {
		steerFor(c, s, 50*time.Second, 3, time.Hour, time.Hour, 0)
		steerFor(c, s, time.Second, 3, time.Hour, 0, 0)
		steerFor(c, s, 50*time.Second, 3, 0, 2*time.Hour, 2*time.Hour)
		steerFor(c, s, 50*time.Second, 3, 3*time.Hour, 0, 3*time.Hour)
	}
	within(t, "after ten rounds", skewOf(c, s), 0, 0)
}

// Cluster time never decreases. If a majority of the clocks are behind, it runs 10% slower until it
// matches them. The whole correction counts as one step.
func TestLargeBackwardDifferenceIsSlewed(t *testing.T) {
	c, s := master(t)
	last := s.now()
	off := -10 * time.Second
	within(t, "waiting", steerFor(c, s, stepDelay-time.Second, 3, off, off, off), 0, 0)
	within(t, "half way", steerFor(c, s, 51*time.Second, 3, off, off, off), off/2, 100*time.Millisecond)
	if now := s.now(); now < last+100_000 {
		t.Errorf("cluster time advanced by %d ms in 111 s", now-last)
	}
	within(t, "level", steerFor(c, s, 2*time.Minute, 3, off, off, off), off, 5*time.Millisecond)
	if _, steps := s.stats(); steps != 1 {
		t.Errorf("%d steps", steps)
	}
}

// A master that started without a reliable time source follows the wall clocks as soon as a
// majority of them agree. Later corrections wait for stepDelay as usual.
func TestProvisionalMasterFollowsFirstMajority(t *testing.T) {
	c, s := newTestClock()
	s.applied(baseTime)
	s.applied(s.establishingTime(walls(c, 3, 0, -200*time.Hour)))
	s.established()
	s.leading.Store(true)
	if got := skewOf(c, s); got > -99*time.Hour {
		t.Fatalf("cluster time is %v ahead although there was no time source", got)
	}
	within(t, "third clock known", steerFor(c, s, 2*beat, 3, 0, -200*time.Hour, 0), 0, time.Millisecond)
	within(t, "another", steerFor(c, s, 30*time.Second, 3, time.Hour, time.Hour, time.Hour), 0, time.Millisecond)
}

func TestReplicaDoesNotSteer(t *testing.T) {
	c, s := master(t)
	s.leading.Store(false)
	within(t, "replica", steerFor(c, s, 5*time.Minute, 3, 500*time.Millisecond, 500*time.Millisecond, 500*time.Millisecond), 0, 0)
}

// While the master slews back, entries in flight do not undo the correction. A replica keeps up if
// it samples the master's time four times per election timeout.
func TestReplicaFollowsASlowingMaster(t *testing.T) {
	for name, busy := range map[string]bool{"idle": false, "busy": true} {
		t.Run(name, func(t *testing.T) {
			c, m := master(t)
			replica := newClusterClock(c)
			replica.observeMaster(m.now(), c.Boot())
			for range 2000 { // two minutes; the master slews during the second one
				for range 6 {
					timestamp := m.now()
					c.Advance(beat / 6)
					if busy {
						m.applied(timestamp)
						replica.applied(timestamp)
					}
				}
				m.steer(walls(c, 3, -20*time.Second, -20*time.Second, 0))
				replica.observeMaster(m.now(), c.Boot())
			}
			within(t, "master", skewOf(c, m), -6*time.Second, 200*time.Millisecond)
			if ahead := replica.now() - m.now(); ahead < -15 || ahead > 15 {
				t.Errorf("the replica is %d ms ahead of the master", ahead)
			}
		})
	}
}

// A node has all the information it needs to choose a timestamp once its estimate is trusted, a
// majority of the clocks agree, or every clock is known.
func TestClockReadiness(t *testing.T) {
	c, s := newTestClock()
	check := func(what string, clocks Clocks, all, enough bool) {
		t.Helper()
		if gotAll, gotEnough := s.readiness(clocks); gotAll != all || gotEnough != enough {
			t.Errorf("%s: %v %v, want %v %v", what, gotAll, gotEnough, all, enough)
		}
	}
	check("nothing", Clocks{}, false, false)
	check("own", walls(c, 3, 0), false, false)
	check("two agree", walls(c, 3, 0, 0), true, true)
	check("two differ", walls(c, 3, 0, time.Hour), false, true)
	check("three differ", walls(c, 3, 0, time.Hour, -time.Hour), true, true)
	check("single voter", walls(c, 1, 0), true, true)
	s.applied(baseTime)
	check("own clock and restored state", walls(c, 3, 0), false, true)
	s.observePeer(baseTime, c.Boot())
	check("known", Clocks{}, true, true)
}
