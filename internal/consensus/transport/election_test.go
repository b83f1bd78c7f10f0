package transport

import (
	"testing"
	"time"
)

// A candidate's timeout includes the time for an election's disk syncs and doubles after each
// failed election, up to a limit.
func TestVoteTimeoutBacksOff(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		sync   time.Duration
		failed int
		want   time.Duration
	}{
		{0, 0, 250 * ms},
		{0, 1, 500 * ms},
		{0, 1000, 8000 * ms},
		{100 * ms, 0, 650 * ms},
		{100 * ms, 2, 2600 * ms},
		{time.Hour, 3, 8000 * ms},
	} {
		if got := voteTimeout(250*ms, tc.sync, tc.failed); got != tc.want {
			t.Errorf("sync %v, %d failed: got %v, want %v", tc.sync, tc.failed, got, tc.want)
		}
	}
}
