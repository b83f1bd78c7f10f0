package cluster

import (
	"testing"
	"time"
)

// When the network loses the large packets of every node, no change of the master helps:
// there are some at first, and then one an hour and node at most.
func TestGivingWayEnds(t *testing.T) {
	var s stay
	count := func(from, to time.Duration) (n int) {
		for now := from; now < to; now += time.Second {
			if s.over(now) {
				n++
			}
		}
		return n
	}
	if first := count(time.Second, 2*time.Hour); first < 4 || first > 7 {
		t.Errorf("it gives way %d times in the first two hours", first)
	}
	if later := count(2*time.Hour, 12*time.Hour); later > 10 {
		t.Errorf("it gives way %d times in ten hours after that", later)
	}
	if !s.over(14*time.Hour) || !s.over(14*time.Hour+firstStay) {
		t.Error("a bad network long after another one is not met as the first")
	}
}
