package cluster

import (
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
