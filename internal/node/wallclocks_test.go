package node

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// In a single-node cluster, cluster time follows the wall clock, starting with the first entry.
func TestSingleNodeFollowsWallClock(t *testing.T) {
	// Retry in case the machine stalls between the two clock readings.
	testkit.Retry(t, 5, func(t testing.TB) {
		m := single(t)
		off := m.node.fsm.Now() - clock.System{}.WallMilli()
		if off < -250 || off > 250 {
			t.Errorf("cluster time is %d ms from the wall clock", off)
		}
		page := m.scrape()
		if got := mustFind(t, page, "holdfast_clock_skew_seconds"); got < -0.25 || got > 0.25 {
			t.Errorf("skew %v s", got)
		}
		m.eventuallyAgrees()
	})
}

func (m *member) eventuallyAgrees() {
	m.tb.Helper()
	deadline := time.NewTimer(soon)
	defer deadline.Stop()
	again := time.NewTicker(5 * time.Millisecond)
	defer again.Stop()
	for !m.node.fsm.Steering().Agreed {
		select {
		case <-again.C:
		case <-deadline.C:
			m.tb.Fatal("a single node reports no clock agreement")
		}
	}
}
