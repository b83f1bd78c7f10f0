package clock_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A single clock jump in either direction does not make timestamps look old, and repeated jumps
// count only partially toward their age.
func TestCountRecentToleratesClockJumps(t *testing.T) {
	for _, c := range []struct {
		timestamps []int64
		age        int64
		want       int
	}{
		{nil, 10, 0},
		{[]int64{7}, 10, 1},
		{[]int64{0, 10, 20, 30, 40, 50}, 20, 5},
		{[]int64{0, 10, 20, 30, 40, 50}, 100, 6},
		{[]int64{0, 10, 20, 30, 40, 50, 60, 70}, 40, 6},
		{[]int64{0, 10, 20, 9000, 9010}, 40, 5},
		{[]int64{0, 10, 9000, 20, 30}, 40, 5},
		{[]int64{0, 10, 20, 9000, 9010, 70_000, 70_010}, 40, 5},
		{[]int64{0, 9000, 9010, 70_000, 800_000, 800_010}, 40, 5},
	} {
		if got := clock.CountRecent(c.timestamps, c.age); got != c.want {
			t.Errorf("%v within %d: got %d, want %d", c.timestamps, c.age, got, c.want)
		}
	}
}
