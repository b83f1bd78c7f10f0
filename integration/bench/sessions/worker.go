package sessions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// commandTimeout is the reply timeout, similar to that of common client libraries.
	commandTimeout = 3 * time.Second
	// giveUpAfter is how long to keep retrying a command, measured from its scheduled time.
	giveUpAfter = 10 * time.Second
	// retryPause is the mean delay before retrying a rejected command.
	retryPause = 20 * time.Millisecond
	// maxLookups is the maximum number of concurrent master lookups. It represents the number of
	// application processes that the connections are spread across.
	maxLookups = 8
)

// worker simulates one application connection. It sends commands one at a time on schedule, follows
// the master across failovers, and retries commands that were not executed. It is not safe for
// concurrent use.
type worker struct {
	model    *model
	follower *testkit.SentinelClient
	schedule *schedule
	random   *rand.Rand
	mix      []share
	lookups  chan struct{} // semaphore for master lookups, shared by all workers
	timer    *time.Timer
}

// newWorkers creates one worker per model and waits for each to connect to the master.
func newWorkers(ctx context.Context, sentinels []string, all []*model, o Options) ([]*worker, error) {
	lookups := make(chan struct{}, maxLookups)
	workers := make([]*worker, len(all))
	for i, b := range all {
		random := rand.New(rand.NewPCG(o.Seed, uint64(i)+1)) //nolint:gosec // must be reproducible
		w := &worker{
			model: b, follower: testkit.NewSentinelClient(sentinels, commandTimeout), schedule: newSchedule(o, i, random),
			random: random, mix: commandMix(), lookups: lookups, timer: time.NewTimer(0),
		}
		wait, cancel := context.WithTimeout(ctx, masterTimeout)
		err := testkit.Poll(wait, w.follower.Connect)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("connection %d: %w", i, err)
		}
		workers[i] = w
	}
	return workers, nil
}

// run sends the scheduled commands, including overdue ones, until the schedule is exhausted or ctx
// is done.
func (w *worker) run(ctx context.Context, col *collector) {
	defer w.follower.Close()
	for {
		due, ok := w.schedule.next()
		if !ok {
			return
		}
		due += col.start
		if wait := due - testkit.Now(); wait > 0 {
			if !w.pause(ctx, wait) {
				return
			}
			col.recordWakeup(testkit.Now() - due)
		}
		if ctx.Err() != nil {
			return
		}
		w.perform(ctx, choose(w.mix, w.random).build(w.model, w.random), due, col)
	}
}

// perform sends cmd, retrying as needed. A write with an unknown outcome is not retried because it
// could be executed twice.
func (w *worker) perform(ctx context.Context, cmd command, due time.Duration, col *collector) {
	for {
		outcome, err := w.try(ctx, cmd, due, col)
		now := testkit.Now()
		switch {
		case err == nil:
			return
		case outcome == testkit.Done:
			col.failed(due, fmt.Errorf("%s: %w", cmd.args[0], err))
			return
		case outcome == testkit.Unknown && cmd.kind == write:
			cmd.onUnknown()
			col.unknown(due, now)
			return
		case ctx.Err() != nil:
			return
		case now-due > giveUpAfter:
			col.giveUp(due)
			return
		}
		col.recordRetry(due)
	}
}

// try sends cmd once. If cmd is rejected, try backs off before returning.
func (w *worker) try(ctx context.Context, cmd command, due time.Duration, col *collector) (testkit.Outcome, error) {
	if err := w.connect(ctx); err != nil {
		return testkit.Rejected, err
	}
	sent := testkit.Now()
	reply, outcome, err := w.follower.Do(cmd.args...)
	at := span{sent, testkit.Now()}
	if err == nil {
		cmd.onReply(reply, at)
		col.answered(cmd.kind, due, at.done)
	} else if outcome == testkit.Rejected {
		w.pause(ctx, w.backoff())
	}
	return outcome, err
}

// connect connects to the master unless already connected. Only a few workers look up the master at
// a time, as in a real application, and a worker whose lookup fails backs off before releasing its
// slot.
func (w *worker) connect(ctx context.Context) error {
	if w.follower.Connected() {
		return nil
	}
	select {
	case w.lookups <- struct{}{}:
		defer func() { <-w.lookups }()
	case <-ctx.Done():
		return ctx.Err()
	}
	err := w.follower.Connect()
	if err != nil {
		w.pause(ctx, w.backoff())
	}
	return err
}

// backoff returns a random delay between 0.5 and 1.5 times retryPause.
func (w *worker) backoff() time.Duration {
	return retryPause/2 + time.Duration(w.random.Int64N(int64(retryPause)))
}

// pause sleeps for d. It returns false if ctx is done first.
func (w *worker) pause(ctx context.Context, d time.Duration) bool {
	w.timer.Reset(d)
	select {
	case <-w.timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
