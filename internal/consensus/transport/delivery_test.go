package transport

import (
	"testing"
	"time"
)

// If the network drops large packets from every node, changing the master does not help. A node
// therefore backs off quickly, until it steps down at most once an hour.
func TestStepDownBacksOff(t *testing.T) {
	var s StepDownBackoff
	count := func(from, to time.Duration) (n int) {
		for now := from; now < to; now += time.Second {
			if s.Allow(now) {
				n++
			}
		}
		return n
	}
	if first := count(time.Second, 2*time.Hour); first < 4 || first > 7 {
		t.Errorf("stepped down %d times in the first two hours", first)
	}
	if later := count(2*time.Hour, 12*time.Hour); later > 10 {
		t.Errorf("stepped down %d times in the next ten hours", later)
	}
	if !s.Allow(14*time.Hour) || !s.Allow(14*time.Hour+minStepDownBackoff) {
		t.Error("the backoff was not reset after a long quiet period")
	}
}
