package forward

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// The Relay quickly gives up on an unreachable master and moves on to the next one (P8).
func TestDialToDeadMasterTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.cfg.DialTimeout = 50 * time.Millisecond
		r.unreachable.Store("n2", true)
		r.SetRoute(ToMaster)
		b := r.submit("a")
		synctest.Wait() // the dial has started
		r.follow("n3")
		start := time.Now()
		r.want(b, command.Replied)
		if took := time.Since(start); took > r.cfg.DialTimeout+maxRetryPause {
			t.Errorf("the next master responded after %v", took)
		}
	})
}

// If no master is found in time, commands are rejected, with different errors for reads and writes.
func TestCommandsAreRejectedWithoutMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.follow("")
		r.SetRoute(ToMaster)
		b := command.NewBatch()
		b.Requests = []command.Request{
			{Call: call(r.tb, "set", "a", "b")},
			{Call: call(r.tb, "get", "a")},
		}
		r.Submit(b)
		r.want(b, command.Rejected, command.Rejected)
		for i := range b.Requests {
			if got := string(b.Requests[i].Reply.Bytes()); got != string(resp.ErrNoMaster) {
				t.Errorf("request %d: %s", i, got)
			}
		}
		if err := r.Confirm(t.Context()); err == nil {
			t.Error("Confirm succeeded without a master")
		}
		if _, err := r.Acknowledged(t.Context(), 1); !errors.Is(err, ErrRefused) {
			t.Errorf("acknowledged: %v", err)
		}
	})
}

// A command that has waited for backoffPeriod has made at most maxAttempts attempts.
const (
	backoffPeriod = 320 * time.Millisecond
	maxAttempts   = 20 + int64(backoffPeriod/(maxRetryPause*2/3))
)

// Commands poll for a master with backoff, so that they do not take CPU time from the election
// (P8).
func TestWaitingForMasterBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.follow("")
		r.SetRoute(ToMaster)
		var polls atomic.Int64
		r.cfg.Master = func() string {
			polls.Add(1)
			return *r.master.Load()
		}
		b := r.submit("a")
		testkit.Pause(t.Context(), backoffPeriod)
		if got := polls.Load(); got > maxAttempts {
			t.Errorf("polled for the master %d times", got)
		}
		r.follow("n2")
		r.want(b, command.Replied)
	})
}

// Retries also back off when the old master keeps rejecting a command (P8).
func TestRetriesOnOldMasterBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.nodes["n2"].set(command.Rejected)
		r.SetRoute(ToMaster)
		b := r.submit("a")
		testkit.Pause(t.Context(), backoffPeriod)
		if got := r.stats.retries.Load(); int64(got) > maxAttempts {
			t.Errorf("%d attempts", got)
		}
		r.follow("n3")
		r.want(b, command.Replied)
	})
}

// A command is rejected within the timeout even if the reported master has stepped down and there
// is no quorum to elect another (P8).
func TestRetriesEventuallyTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.nodes["n2"].set(command.Rejected)
		r.SetRoute(ToMaster)
		start := time.Now()
		r.want(r.submit("a"), command.Rejected)
		if took := time.Since(start); took < r.cfg.MasterWait {
			t.Errorf("rejected after only %v", took)
		}
	})
}

// A node that becomes the master executes the commands that it was about to forward.
func TestNewMasterExecutesPendingCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.follow("")
		r.SetRoute(ToMaster)
		b := r.submit("a")
		r.follow("n1")
		r.want(b, command.Replied)
		if len(r.nodes["n1"].executed()) != 1 {
			t.Errorf("executed %v locally", r.nodes["n1"].executed())
		}
	})
}

// P8: the commands that wait for a new master share one connection attempt.
func TestWaitingCommandsDialOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		var dials atomic.Int64
		dial := r.cfg.Dial
		r.cfg.Dial = func(ctx context.Context, id string) (net.Conn, error) {
			dials.Add(1)
			clock.Sleep(ctx, time.Millisecond)
			return dial(ctx, id)
		}
		r.SetRoute(ToMaster)

		batches := make([]*command.Batch, 100)
		for i := range batches {
			batches[i] = r.submit("a")
		}
		for _, b := range batches {
			r.want(b, command.Replied)
		}
		if n := dials.Load(); n != 1 {
			t.Errorf("%d dials, want 1", n)
		}
	})
}

// The time that commands spend in the Relay's own queue does not put them in doubt. Those whose
// clients have left in the meantime are not sent.
func TestBacklogDoesNotBreakTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelayRig(t)
		r.SetRoute(ToMaster)
		r.want(r.submit("connect"), command.Replied)

		// The master takes most of the timeout for each window of requests.
		master := r.nodes["n2"]
		master.set(command.Pending)
		set := call(t, "set", "a", "v")
		batches := make([]*command.Batch, 2*maxOpen+10)
		for i := range batches {
			batches[i] = command.NewBatch()
			batches[i].Requests = []command.Request{{Call: set}}
			r.Submit(batches[i])
		}
		left := r.setBatch("left")
		left.Abandoned = func() bool { return true }
		r.Submit(left)

		for range 3 {
			clock.Sleep(t.Context(), responseTimeout*3/4)
			master.mu.Lock()
			for _, b := range master.pending {
				b.Complete(0, command.Replied, resp.OK)
			}
			master.pending = nil
			master.mu.Unlock()
		}
		for _, b := range batches {
			r.want(b, command.Replied)
		}
		r.want(left, command.InDoubt)
	})
}
