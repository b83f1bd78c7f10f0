package testkit

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// pollEvery is the time between two checks of a condition.
const pollEvery = 10 * time.Millisecond

// Poll calls cond every 10 ms until it returns nil, and then returns nil. When ctx ends it calls
// cond once more, because the machine may have been suspended, and returns the result. Each call of
// cond should end in a bounded time.
func Poll(ctx context.Context, cond func() error) error {
	ticker := time.NewTicker(pollEvery)
	defer ticker.Stop()
	for {
		if cond() == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return cond()
		case <-ticker.C:
		}
	}
}

// Eventually polls cond and fails the test if cond returns an error until limit has passed. what
// names the condition in the message.
func Eventually(tb testing.TB, limit time.Duration, what string, cond func() error) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := Poll(ctx, cond); err != nil {
		tb.Fatalf("%s: not within %v: %v", what, limit, err)
	}
}

// Pause waits for d or for the end of ctx. To wait for a condition use Eventually.
func Pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// Now returns a monotonic instant.
func Now() time.Duration { return clock.System{}.Boot() }

// Within runs f and fails the test if it takes longer than limit.
func Within(tb testing.TB, limit time.Duration, what string, f func()) {
	tb.Helper()
	start := Now()
	f()
	if took := Now() - start; took > limit {
		tb.Errorf("%s took %v, want at most %v", what, took.Round(time.Millisecond), limit)
	}
}

// Check returns nil if ok holds, and else an error with the format. It is for conditions of
// Eventually.
func Check(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
