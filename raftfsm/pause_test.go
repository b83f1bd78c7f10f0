package raftfsm_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// During a pause, work that was already accepted is applied, new work (including ticks) is
// rejected, and nothing more is proposed. After Resume, requests are accepted again.
func TestPauseDrainsProposer(t *testing.T) {
	r := newMaster(t)
	r.loop.Record()
	r.loop.Hold()
	before := r.send(incr("a"))
	eventually(t, "the entry is in flight", func() bool { return r.loop.Pending() == 1 })
	second := r.send(incr("a"))
	paused := make(chan error, 1)
	go func() { paused <- r.prop.Pause(t.Context()) }()
	eventually(t, "the Proposer rejects new work", func() bool {
		return r.rejects()
	})
	if err := r.prop.Expire(t.Context(), []store.ExpiredKey{{Key: "a"}}); !errors.Is(err, raftfsm.ErrRefused) {
		t.Errorf("a tick during a pause: %v", err)
	}
	select {
	case err := <-paused:
		t.Fatalf("Pause returned %v with an entry in flight", err)
	case <-time.After(20 * time.Millisecond):
	}
	r.loop.Release()
	if err := <-paused; err != nil {
		t.Fatal(err)
	}
	waitDone(t, before)
	waitDone(t, second)
	wantOutcomes(t, before, ":1\r\n")
	wantOutcomes(t, second, ":2\r\n")
	entries := len(r.loop.Log())
	during := r.submit(incr("a"))
	wantOutcomes(t, during, rejected)
	if err := r.prop.Pause(t.Context()); !errors.Is(err, raftfsm.ErrRefused) {
		t.Errorf("nested pause: %v", err)
	}
	if n := len(r.loop.Log()); n != entries {
		t.Errorf("%d entries were proposed during the pause", n-entries)
	}
	r.prop.Resume()
	after := r.submit(incr("a"))
	wantOutcomes(t, after, ":3\r\n")
}

func TestSoleVoterNeverTimesOutWrites(t *testing.T) {
	var aloneCalls atomic.Int64
	r := newMaster(t, func(c *raftfsm.ProposerConfig) {
		c.Timeout = 5 * time.Millisecond
		c.Alone = func() bool { aloneCalls.Add(1); return true }
	})
	r.loop.Hold()
	b := r.send(incr("a"))
	eventually(t, "the entry is in flight", func() bool { return r.loop.Pending() == 1 })
	before := aloneCalls.Load()
	eventually(t, "the timeout fires repeatedly", func() bool { return aloneCalls.Load() > before+3 })
	wantOutcomes(t, b, "pending")
	r.loop.Release()
	waitDone(t, b)
	wantOutcomes(t, b, ":1\r\n")
}

// Pause fails if the Proposer does not drain in time or if the gate closes. After the next
// Establish, the Proposer is no longer paused.
func TestPauseEndsWithTheGate(t *testing.T) {
	r := newMaster(t)
	r.loop.Hold()
	inFlight := r.send(incr("a"))
	eventually(t, "the entry is in flight", func() bool { return r.loop.Pending() == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := r.prop.Pause(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Pause with Raft stalled: %v", err)
	}
	r.prop.Resume()
	paused := make(chan error, 1)
	go func() { paused <- r.prop.Pause(t.Context()) }()
	eventually(t, "the Proposer rejects new work", func() bool {
		return r.rejects()
	})
	r.prop.StepDown()
	if err := <-paused; !errors.Is(err, raftfsm.ErrRefused) {
		t.Errorf("Pause after losing leadership: %v", err)
	}
	waitDone(t, inFlight)
	wantOutcomes(t, inFlight, doubt)
	r.loop.Release()
	r.establish(r.loop.Elect())
	again := r.submit(incr("b"))
	wantOutcomes(t, again, ":1\r\n")
}

// A reply can arrive while its entry is still being applied, and RepliedIndex must cover it.
func TestRepliedIndexCoversEveryReply(t *testing.T) {
	r := newMaster(t)
	for range 200 {
		r.submit(incr("a"))
		index := r.fsm.RepliedIndex()
		if err := r.fsm.WaitApplied(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		if last := r.fsm.Applied(); last != index {
			t.Fatalf("the reply came with index %d, its entry has %d", index, last)
		}
	}
}

// send submits requests without waiting for them.
func (r *rig) send(reqs ...command.Request) *command.Batch {
	b := batch(reqs...)
	r.prop.Submit(b)
	return b
}

// rejects reports, without blocking, whether the Proposer rejects new work.
func (r *rig) rejects() bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return errors.Is(r.prop.PutSettings(ctx, settings), raftfsm.ErrRefused)
}
