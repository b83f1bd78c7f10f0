package raftnode_test

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
)

// skewed is a clock with an offset added to the wall time.
type skewed struct {
	testClock
	ahead time.Duration
}

func (s skewed) WallMilli() int64 { return s.testClock.WallMilli() + s.ahead.Milliseconds() }

// wallOffsets returns each voter's wall clock offset as seen by m.
func wallOffsets(m *member) (voters int, ahead map[string]time.Duration) {
	c := m.node.Clocks()
	now := time.Duration(testClock{}.WallMilli())*time.Millisecond - testClock{}.Boot()
	ahead = map[string]time.Duration{}
	for _, w := range c.Reported {
		ahead[w.ID] = w.Wall - now
	}
	return c.Voters, ahead
}

// P4: every node knows all voters' wall clocks, including its own, corrected for network delay. An
// isolated node knows only its own.
func TestNodesKnowVotersWallClocks(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		shift := map[string]time.Duration{"n1": time.Hour, "n2": 0, "n3": -time.Hour}
		c := startCluster(t, func(cfg *raftnode.Config) { cfg.Clock = skewed{ahead: shift[cfg.NodeID]} })
		c.leader()
		for _, id := range c.ids {
			m := c.members[id]
			c.eventually(id+" knows all wall clocks", func() bool {
				voters, ahead := wallOffsets(m)
				if voters != 3 || len(ahead) != 3 {
					return false
				}
				for id, want := range shift {
					if (ahead[id] - want).Abs() > testElection/2+10*time.Millisecond {
						return false
					}
				}
				return true
			})
		}
		c.wires.isolate("n1", "n2", "n3")
		c.eventually("n1 knows only its own clock", func() bool {
			voters, ahead := wallOffsets(c.members["n1"])
			_, own := ahead["n1"]
			return voters == 3 && own && len(ahead) == 1
		})
	})
}
