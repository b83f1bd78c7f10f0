package clock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A timeout expires only after every Pause has been matched by a Resume.
func TestTimeoutWaitsForAllPauses(t *testing.T) {
	var p clock.Pausable
	p.Pause()
	p.Pause()
	frozen := p.Now()
	ctx, cancel := p.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	p.Resume()

	unpaused, stop := (*clock.Pausable)(nil).WithTimeout(t.Context(), 50*time.Millisecond)
	defer stop()
	<-unpaused.Done()
	if ctx.Err() != nil || p.Now() != frozen {
		t.Fatalf("the paused clock advanced by %v; context: %v", p.Now()-frozen, ctx.Err())
	}

	p.Resume()
	<-ctx.Done()
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		t.Errorf("got %v, want %v", ctx.Err(), context.DeadlineExceeded)
	}
	if skipped := clock.Mono() - p.Now(); skipped < 40*time.Millisecond {
		t.Errorf("the clock skipped only %v", skipped)
	}
}

// A stopped timer does not fire, Reset arms it again, and canceling a context is not a timeout.
func TestPausableTimerStopsAndResets(t *testing.T) {
	var p clock.Pausable
	fired := make(chan struct{}, 2)
	p.Pause()
	timer := p.AfterFunc(time.Millisecond, func() { fired <- struct{}{} })
	timer.Stop()
	p.Resume()
	select {
	case <-fired:
		t.Fatal("a stopped timer fired")
	case <-time.After(50 * time.Millisecond):
	}
	timer.Reset(time.Millisecond)
	<-fired

	ctx, cancel := p.WithTimeout(t.Context(), time.Hour)
	cancel()
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("got %v, want %v", ctx.Err(), context.Canceled)
	}
}
