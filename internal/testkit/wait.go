package testkit

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Poll calls cond until it returns nil. The pause between calls grows from 10 ms to 100 ms, so that
// a long wait costs little CPU time. When ctx is done, Poll calls cond one last time, in case the
// machine was suspended, and returns the result. cond must not block indefinitely.
func Poll(ctx context.Context, cond func() error) error {
	const shortest, longest = 10 * time.Millisecond, 100 * time.Millisecond
	for waited := time.Duration(0); ; {
		done := ctx.Err() != nil
		if err := cond(); err == nil || done {
			return err
		}
		pause := min(max(waited/10, shortest), longest)
		Pause(ctx, pause)
		waited += pause
	}
}

// Eventually polls cond and fails the test unless cond returns nil within limit. The failure
// message uses what to describe the condition.
func Eventually(tb testing.TB, limit time.Duration, what string, cond func() error) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := Poll(ctx, cond); err != nil {
		tb.Fatalf("%s: timed out after %v: %v", what, limit, err)
	}
}

// Pause sleeps for d or until ctx is done. Use Eventually to wait for a condition.
func Pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// Now returns a monotonic timestamp.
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

// Check returns nil if ok is true, and a formatted error otherwise. It is meant for conditions
// passed to Eventually.
func Check(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
