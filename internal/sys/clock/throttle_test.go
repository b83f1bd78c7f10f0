package clock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

func TestThrottlePausesForAsLongAsTheTaskRan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle := clock.NewThrottle()
		for i, c := range []struct{ step, pause time.Duration }{
			{300 * time.Microsecond, 0},
			{300 * time.Microsecond, 600 * time.Microsecond},
			{100 * time.Microsecond, 0},
			{time.Hour, 20 * time.Millisecond},
		} {
			clock.Sleep(t.Context(), c.step)
			start := clock.Mono()
			throttle.Pause()
			if got := clock.Mono() - start; got != c.pause {
				t.Errorf("step %d: paused for %v, want %v", i, got, c.pause)
			}
		}
	})
}
