package full

import (
	"math"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// In a single-node cluster, cluster time follows the wall clock, starting with the first entry.
func TestSingleNodeFollowsWallClock(t *testing.T) {
	t.Parallel()
	const tolerance = 250 // ms
	m, wall := single(t), clock.System{}
	before, now, after := wall.WallMilli(), m.monitor.Config().FSM.Now(), wall.WallMilli()
	if now < before-tolerance || now > after+tolerance {
		t.Errorf("cluster time is %d, want between %d and %d", now, before, after)
	}
	testkit.Eventually(t, soon, "the clocks agree", func() error {
		skew, agreed := mustFind(t, m.scrape(), "holdfast_clock_skew_seconds"), m.monitor.Config().FSM.Steering().Agreed
		return testkit.Check(agreed && math.Abs(skew)*1000 <= tolerance, "agreed: %t, skew %v s", agreed, skew)
	})
}
