package raftfsm

import (
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

const baseTime = 1_700_000_000_000 // ms

func newTestClock() (*clock.Fake, *clusterClock) {
	c := &clock.Fake{}
	c.SetWall(baseTime)
	c.Advance(100 * time.Hour) // make clock.Boot nonzero
	return c, newClusterClock(c)
}

// walls returns wall clocks at the given offsets from the fake clock.
func walls(c *clock.Fake, voters int, ahead ...time.Duration) Clocks {
	list := Clocks{Voters: voters}
	for _, d := range ahead {
		list.Walls = append(list.Walls, time.Duration(c.WallMilli())*time.Millisecond-c.Boot()+d)
	}
	return list
}

func wantNow(t *testing.T, s *clusterClock, want int64) {
	t.Helper()
	if got := s.now(); got != want {
		t.Fatalf("cluster time is %d, want %d (%+d)", got, want, got-want)
	}
}

// Cluster time is the highest timestamp seen plus the time that has since elapsed on the boot
// clock.
func TestClusterTimeAdvancesWithBootClock(t *testing.T) {
	c, s := newTestClock()
	wantNow(t, s, 0)
	s.applied(baseTime)
	wantNow(t, s, baseTime)
	c.Advance(90 * time.Millisecond)
	wantNow(t, s, baseTime+90)
	c.SetWall(1)
	wantNow(t, s, baseTime+90)
}

// Cluster time ignores older timestamps and jumps forward to newer ones immediately.
func TestClusterTimeNeverDecreases(t *testing.T) {
	c, s := newTestClock()
	s.applied(baseTime)
	s.observeMaster(baseTime, c.Boot())
	last := s.now()
	for i, seen := range []int64{5, baseTime - 1000, baseTime + 7000, baseTime, baseTime + 6000, 0} {
		s.applied(seen)
		s.observeMaster(seen, c.Boot())
		c.Advance(time.Millisecond)
		if now := s.now(); now < last {
			t.Fatalf("step %d: time went back from %d to %d", i, last, now)
		} else {
			last = now
		}
	}
	if last < baseTime+7000 {
		t.Fatalf("cluster time %d did not advance to a later timestamp", last)
	}
}

// Commit latency does not make the master's cluster time fall behind: after a thousand slow
// entries, it still matches the boot clock.
func TestMasterDoesNotLoseTimeToLatency(t *testing.T) {
	c, s := master(t)
	start := s.now()
	for range 1000 {
		timestamp := s.now()
		c.Advance(10 * time.Millisecond)
		s.applied(timestamp)
	}
	wantNow(t, s, start+10_000)
}

// A replica whose clock runs fast is corrected by the time that the master sends.
func TestReplicaClockDoesNotDrift(t *testing.T) {
	c, s := newTestClock()
	master := int64(baseTime)
	for range 3600 { // one hour; the replica runs 100 ppm fast, and messages take 5 ms
		master += 1000
		c.Advance(time.Second + 100*time.Microsecond)
		s.applied(master - 5)
		s.observeMaster(master, c.Boot()-5*time.Millisecond)
	}
	if ahead := s.now() - master; ahead > 6 || ahead < 0 {
		t.Fatalf("%d ms ahead after an hour", ahead)
	}
}

// Old entries and delayed responses do not move a trusted time estimate backward.
func TestDelayedMessagesDoNotSlowClock(t *testing.T) {
	c, s := newTestClock()
	s.observeMaster(baseTime, c.Boot())
	c.Advance(time.Hour) // no contact with the master for an hour
	start := s.now()
	for i := range int64(10_000) {
		s.applied(baseTime + i)
		c.Advance(time.Millisecond)
		s.observeMaster(start+i-400, c.Boot()-500*time.Millisecond)
	}
	wantNow(t, s, start+10_000)
}

// A node that has only replayed old entries adopts the median wall clock when it becomes the
// master, unless the median is earlier than the last applied timestamp.
func TestUntrustedClockUsesMedian(t *testing.T) {
	c, s := newTestClock()
	for i := range int64(1000) { // replay a day's entries in one second
		s.applied(baseTime - 86_400_000 + i*86_400)
		c.Advance(time.Millisecond)
	}
	for name, ahead := range map[string][]time.Duration{
		"equal":                      {0, 0, 0},
		"two clocks known":           {0, time.Minute},
		"own clock ahead":            {time.Hour, 0, 0},
		"own clock behind":           {-time.Hour, 0, 0},
		"ahead, third clock unknown": {time.Hour, 0},
		"one ahead, another behind":  {time.Hour, 0, -time.Hour},
	} {
		if got := s.establishingTime(walls(c, 3, ahead...)); got != c.WallMilli() {
			t.Errorf("%s: off by %d ms", name, got-c.WallMilli())
		}
	}
	state := s.now()
	for name, clocks := range map[string]Clocks{
		"the clocks are behind": walls(c, 3, -1000*time.Hour, -1000*time.Hour, -1000*time.Hour),
		"one may be right":      walls(c, 3, 0, -1000*time.Hour),
		"only own clock known":  walls(c, 3, time.Hour),
		"no clocks known":       {},
	} {
		if got := s.establishingTime(clocks); got != state {
			t.Errorf("%s: timestamp is %d, want the state's time %d", name, got, state)
		}
	}
}

// Replayed entries are never mistaken for live ones, even if the replay runs at the original pace.
// Cluster time therefore includes the downtime after a full cluster restart (P4).
func TestReplayIsNotTrusted(t *testing.T) {
	// election is the delay between the first entry or snapshot and the rest of the replay.
	for _, election := range []time.Duration{0, 20 * time.Second} {
		for _, every := range []time.Duration{time.Millisecond, 100 * time.Millisecond, 200 * time.Millisecond} {
			c, s := newTestClock()
			s.applied(baseTime - 86_400_000)
			c.Advance(election)
			for i := range int64(600) { // a minute of yesterday's entries
				s.applied(baseTime - 86_400_000 + i*100)
				c.Advance(every)
			}
			if got := s.establishingTime(walls(c, 3, 0, 0)); got != c.WallMilli() {
				t.Errorf("%v per entry: timestamp %d, wall clock %d", every, got, c.WallMilli())
			}
		}
	}
}

// Cluster time includes the time between creating an establishing entry and applying it. The node
// spends that time replaying the log and writing the entry. This holds even after abandoned
// attempts (P4).
func TestEstablishLatencyCountsTowardClusterTime(t *testing.T) {
	c, s := newTestClock()
	for range 3 {
		timestamp := s.establishingTime(walls(c, 3, 0, time.Hour, 0))
		for i := range int64(1000) { // yesterday's entries
			s.applied(baseTime - 86_400_000 + i)
			c.Advance(5 * time.Millisecond)
		}
		s.applied(timestamp)
		if late := c.WallMilli() - s.now(); late != 5000 {
			t.Fatalf("the replica is %d ms behind", late)
		}
	}
	s.established()
	wantNow(t, s, c.WallMilli())
}

// A node that has followed a live master keeps the master's time, no matter how wrong its own wall
// clock is (P4).
func TestTrustedClockIgnoresTheWallClock(t *testing.T) {
	for name, learn := range map[string]func(c *clock.Fake, s *clusterClock){
		"observed":    func(c *clock.Fake, s *clusterClock) { s.observeMaster(baseTime, c.Boot()) },
		"from a peer": func(c *clock.Fake, s *clusterClock) { s.observePeer(baseTime, c.Boot()) },
	} {
		c, s := newTestClock()
		learn(c, s)
		c.Advance(time.Minute)
		c.SetWall(baseTime + 86_400_000)
		if off := s.establishingTime(walls(c, 3, 0, 0, 0)) - baseTime - 60_000; off != 0 {
			t.Errorf("%s: timestamp is off by %d ms", name, off)
		}
	}
}

func TestClusterTimeIsMonotonicAcrossGoroutines(t *testing.T) {
	c, s := newTestClock()
	s.observeMaster(baseTime, c.Boot())
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			last := int64(0)
			for range 5000 {
				now := s.now()
				if now < last {
					t.Errorf("time went back from %d to %d", last, now)
					return
				}
				last = now
				s.applied(now - 3)
				c.Advance(200 * time.Microsecond)
			}
		})
	}
	wg.Wait()
}
