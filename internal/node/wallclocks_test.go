package node

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// A cluster of one goes by its wall clock from its first entry on.
func TestClusterOfOneGoesByItsWallClock(t *testing.T) {
	testkit.Tries(t, 5, func(t testing.TB) { // one clock is read after the other
		m := single(t)
		off := m.node.fsm.Instant() - clock.System{}.WallMilli()
		if off < -250 || off > 250 {
			t.Errorf("cluster time is %d ms from the wall clock", off)
		}
		page := m.scrape()
		if got := reading(t, page, "holdfast_clock_skew_seconds"); got < -0.25 || got > 0.25 {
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
			m.tb.Fatal("the only wall clock does not agree with itself")
		}
	}
}
