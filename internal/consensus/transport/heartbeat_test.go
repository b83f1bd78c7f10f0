package transport

import (
	"sync"
	"testing"
	"time"
)

// A follower that answers only pings counts as reachable for busyLimit. The period restarts
// whenever the follower applies more entries.
func TestBusyFollowersAreExcused(t *testing.T) {
	h := &heartbeat{lastProgress: time.Hour, applied: 7}
	for _, c := range []struct {
		after   time.Duration
		applied uint64
		want    bool
	}{
		{busyLimit - 1, 7, true},
		{busyLimit, 7, false},
		{busyLimit, 8, true}, // a higher applied index restarts the period
		{2*busyLimit - 1, 8, true},
		{2 * busyLimit, 8, false},
	} {
		if got := h.excuses(time.Hour+c.after, c.applied, false); got != c.want {
			t.Errorf("after %v, at entry %d: %v", c.after, c.applied, got)
		}
	}
}

// A follower counts as reachable while it runs a script, and for busyLimit afterward.
func TestFollowersThatRunAScriptAreExcused(t *testing.T) {
	h := &heartbeat{lastProgress: time.Hour, applied: 7}
	const end = time.Hour + time.Minute
	if !h.excuses(end, 7, true) || !h.excuses(end+busyLimit-1, 7, false) {
		t.Error("the follower is not excused")
	}
	if h.excuses(end+busyLimit, 7, false) {
		t.Error("the follower is still excused long after the script")
	}
}

// Raft does not wait for a removed peer's heartbeat goroutine to exit. If the peer is added again
// at once, two goroutines wait for the same heartbeat.
func TestHeartbeatIsSafeForConcurrentUse(t *testing.T) {
	h := &heartbeat{}
	var wg sync.WaitGroup
	for applied := range uint64(2) {
		wg.Go(func() {
			if !h.excuses(time.Hour, applied, true) {
				t.Error("the follower is not excused")
			}
		})
	}
	wg.Wait()
}
