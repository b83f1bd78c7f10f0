package transport

import (
	"slices"
	"testing"
	"time"
)

func TestLeaderIsSlowOnlyIfPersistentlyOutpaced(t *testing.T) {
	const ms = time.Millisecond
	// A phase is a number of consecutive appends with the same timing.
	type phase struct {
		appends             int
		roundTrip, diskWait time.Duration
	}
	healthy := phase{1100, 2 * ms, 0}

	for name, tc := range map[string]struct {
		phases []phase
		want   bool
	}{
		"slow leader":           {[]phase{{20, 2 * ms, 350 * ms}}, true},
		"quota spent in bursts": {slices.Repeat([]phase{{4, ms, 0}, {1, ms, 100 * ms}}, 60), true},
		"all disks slow":        {[]phase{{100, 300 * ms, 100 * ms}}, false},
		"negligible wait":       {[]phase{{5000, ms / 10, 5 * ms}}, false},
		"one long stall":        {[]phase{healthy, {1, 2 * ms, time.Minute}, healthy}, false},
		"noisy disk":            {slices.Repeat([]phase{{10, 2 * ms, 300 * ms}, healthy}, 10), false},
	} {
		t.Run(name, func(t *testing.T) {
			var c diskComparison
			var now time.Duration
			slow := false
			for _, p := range tc.phases {
				for range p.appends {
					now += p.roundTrip + p.diskWait
					c.record(1, now, p.roundTrip, p.diskWait)
					slow = slow || c.leaderIsSlow(1, now)
				}
			}
			if slow != tc.want {
				t.Errorf("got slow = %v, want %v", slow, tc.want)
			}

			if c.leaderIsSlow(1, now+comparisonExpiry) {
				t.Error("the result did not expire")
			}
			c.record(2, now, ms, time.Second)
			if c.leaderIsSlow(2, now) {
				t.Error("the result carried over to the next term")
			}
		})
	}
}
